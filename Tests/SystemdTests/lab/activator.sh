#!/bin/bash
# Runs inside the container: messages start units. MARTLET_LAB_MESSAGES says how many go through 20
# units at a time (10,000 if it is not set).
# shellcheck source=checks.sh
. /usr/lib/lab-checks.sh
messages=${MARTLET_LAB_MESSAGES:-10000}
daemon=martlet-activatord@job
send() { timeout 60 kcat -P -b 127.0.0.1:9092 -t "${topic:-jobs}" -X acks=all "$@"; }
running() { systemctl list-units --no-legend --plain --state=running 'job@*' | wc -l; }
# How often the job of this name has begun, and has come to its end.
runs() { grep -c "^begin $1 " /run/jobs/log; }
ends() { grep -c "^end $1\$" /run/jobs/log; }
outcomes() { j -u $daemon -o cat "MARTLET_OUTCOME=$1"; }
lag() { martlet group describe job | sed -n 's/^lag  *//p'; }
is_done() { [ "$(lag)" = 0 ] && [ "$(running)" = 0 ]; }
# settings LINES...: what is added to the daemon's settings from its next start on.
settings() {
    printf '%s\n' "topic: jobs" "bootstrap: 127.0.0.1:9092" "max_concurrent: 20" \
        "value_bytes_max: 512KiB" "$@" >/etc/martlet/activators/job.yaml
}

installed
section "$(systemctl --version | head -1): the example, as the manual has it"
t "the cluster starts" systemctl start controllerd brokerd
cp /usr/share/doc/martlet/examples/compress@.service /etc/systemd/system/
cp /usr/share/doc/martlet/examples/compress.yaml /etc/martlet/activators/
martlet topic create uploads-dead >/dev/null
t "its topic is made" martlet topic create uploads --config martlet.retry.backoff.ms=10s \
    --config martlet.dead.letter.topic=uploads-dead
t "its group is set" martlet group config compress share.auto.offset.reset=earliest
t "its settings are right" martlet-activatord -c /etc/martlet/activators/compress.yaml \
    --check-config
t "the activator starts" systemctl enable --now martlet-activatord@compress
echo hello | martlet produce uploads 2>/dev/null
wait_for 60 '[[ $(p StatusText martlet-activatord@compress) == *" 1 accepted"* ]]'
eq "its status" "$(p StatusText martlet-activatord@compress)" \
    "serving: 0 of 4 units run; 1 accepted, 0 released, 0 rejected, 0 lost"
eq "the message is stored" "$(zcat /var/lib/compress/*.gz)" hello
has "the journal of its unit shows the run" "$(j -u 'compress@uploads-*-0.service' -o cat)" \
    "stored, delivery 1"
eq "nothing warns" "$(j -u martlet-activatord@compress -p warning -o cat)" ""
systemctl disable --now martlet-activatord@compress 2>/dev/null

section "templates that cannot work"
settings
refuses "no start without the template" systemctl start $daemon
has "the journal says why" "$(j -u $daemon -o cat)" "job@.service: Unit job@check.service not found"
install -d -m 777 /run/jobs
install -m 666 /dev/null /run/jobs/log
# Its input is a name, what to do, and perhaps more bytes.
cat >/usr/bin/job <<'JOB'
#!/bin/sh
read -r name what
echo "begin $name $MARTLET_DELIVERY_COUNT" >>/run/jobs/log
case $what in
fail) exit 3 ;;
again) [ "$MARTLET_DELIVERY_COUNT" -gt 1 ] || exit 75 ;;
never) exit 75 ;;
kill) kill -KILL $$ ;;
term) [ "$MARTLET_DELIVERY_COUNT" -gt 1 ] || kill -TERM $$ ;;
hang) exec sleep 600 ;;
wait) flock -s /run/jobs/gate true ;;
show) env >"/run/jobs/$name.env" && sha256sum </dev/stdin >"/run/jobs/$name.sum" ;;
esac
echo "end $name" >>/run/jobs/log
JOB
chmod 755 /usr/bin/job
printf '%s\n' "[Service]" Type=exec User=nobody ExecStart=/usr/bin/job \
    'EnvironmentFile=/run/martlet-activatord/%p/%i.env' >/etc/systemd/system/job@.service
systemctl daemon-reload
refuses "no start if it would not get the value" systemctl start $daemon
has "the journal says what it needs" "$(j -u $daemon -o cat)" "it needs StandardInput=file:"
eq "and it is not tried again" "$(p ExecMainStatus $daemon)/$(p NRestarts $daemon)" 78/0
printf '%s\n' 'StandardInput=file:/run/martlet-activatord/%p/%i.value' StandardOutput=journal \
    >>/etc/systemd/system/job@.service
systemctl daemon-reload
martlet topic create dead --partitions 1 >/dev/null
martlet topic create jobs --partitions 3 --config martlet.dead.letter.topic=dead \
    --config martlet.retry.max=2 --config martlet.retry.backoff.ms=500 >/dev/null
martlet group config job share.auto.offset.reset=earliest share.record.lock.duration.ms=5s \
    share.heartbeat.interval.ms=500 share.session.timeout.ms=6s >/dev/null
t "with both lines it starts" systemctl start $daemon
# Jobs that wait go on when the gate is opened.
install -m 666 /dev/null /run/jobs/gate
exec 9</run/jobs/gate
close_gate() { flock -x 9; }
open_gate() { flock -u 9; }

section "what the daemon's user may do"
as_daemon() { setpriv --reuid martlet-run-job --regid martlet-run-job --clear-groups "$@"; }
eq "it has no capability" "$(awk '/^CapEff/ { print $2 }' "/proc/$(p MainPID $daemon)/status")" \
    0000000000000000
t "it can use the command line" as_daemon martlet topic list
t "it stops an instance of its template" as_daemon systemctl stop job@other.service
for command in "systemctl stop brokerd" "systemctl start compress@x" "systemctl restart job@x" \
    "systemctl set-property --runtime job@x.service CPUWeight=5" "systemctl daemon-reload" \
    "systemd-run --unit job@x.service /bin/true"; do
    # shellcheck disable=SC2086
    refuses "not $command" as_daemon $command
    t "  for lack of the right" grep -qiE 'denied|authentication' <<<"$(cat "$said")"
done

section "a stranger's message"
{ echo "strange show" && head -c 400000 /dev/urandom; } >/tmp/value
send -k 'a "key"' -H LD_PRELOAD=/tmp/evil.so -H $'x\nLD_PRELOAD=y' -H 'shell=$HOME `id` \ "%i é' \
    -H $'line=a"\nPATH=/evil' -H $'bytes=\xff\xfe' -H $'non=\xef\xbf\xbf' /tmp/value
wait_for 60 '[ "$(ends strange)" = 1 ]'
eq "the value arrives whole" "$(cat /run/jobs/strange.sum)" "$(sha256sum </tmp/value)"
eq "the headers arrive under names of ours" \
    "$(grep -E 'LD_PRELOAD|evil|_KEY|_HEADER_' /run/jobs/strange.env | LC_ALL=C sort | xargs -d '\n')" \
    "MARTLET_BASE64_HEADER_BYTES=//4= MARTLET_BASE64_HEADER_LINE=YSIKUEFUSD0vZXZpbA== \
MARTLET_BASE64_HEADER_NON=77+/ MARTLET_HEADER_LD_PRELOAD=/tmp/evil.so \
MARTLET_HEADER_SHELL=\$HOME \`id\` \\ \"%i é MARTLET_HEADER_X_LD_PRELOAD=y MARTLET_KEY=a \"key\""
{ echo "huge ok" && head -c 600000 /dev/zero; } >/tmp/value
send /tmp/value
wait_for 60 '[ -n "$(outcomes reject)" ]'
has "a huge one is rejected" "$(outcomes reject)" "more than value_bytes_max"
eq "without a run" "$(runs huge)" 0

section "20 at a time, for longer than a lock lasts"
close_gate
seq -f 'slow%g wait' 30 | send
wait_for 60 '[ "$(running)" -ge 20 ]'
systemctl daemon-reexec
# Longer than the lock: here the time itself is what is tested.
sleep 7
eq "units that run" "$(running)" 20
open_gate
wait_for 60 is_done
eq "each has run once" "$(runs 'slow[0-9]*')/$(ends 'slow[0-9]*')" 30/30
eq "and is accepted" "$(outcomes accept | wc -l)" 30

section "a stop waits for the units"
close_gate
echo "drained wait" | send
wait_for 60 '[ "$(runs drained)" = 1 ]'
systemctl stop --no-block $daemon
wait_for 30 '[[ $(p StatusText $daemon) == *"still work"* ]]'
has "its status says so" "$(p StatusText $daemon)" "units still work on messages"
open_gate
wait_for 30 '[ "$(p ActiveState $daemon)" = inactive ]'
eq "the message is done" "$(runs drained)/$(ends drained)/$(lag)" 1/1/0
has "the member has left" "$(martlet group describe job)" Empty

section "a stop that does not wait, a crash, and a broker that is away"
settings "stop_wait_ms: 0"
systemctl start $daemon
close_gate
echo "stopped wait" | send
wait_for 60 '[ "$(runs stopped)" = 1 ]'
t "the daemon stops" systemctl stop $daemon
eq "its unit is stopped, its message released" "$(running)/$(outcomes release | wc -l)" 0/1
systemctl start $daemon
wait_for 60 '[ "$(runs stopped)" = 2 ]'
systemctl kill --kill-whom=main -s SIGKILL $daemon
wait_for 30 '[ "$(running)" = 0 ]'
eq "a killed daemon leaves no unit" "$(running)/$(ends stopped)" 0/0
open_gate
wait_for 60 is_done
eq "the message comes again" "$(runs stopped)/$(ends stopped)/$(p NRestarts $daemon)" 3/1/1
close_gate
echo "away wait" | send
wait_for 60 '[ "$(runs away)" = 1 ]'
systemctl stop brokerd
wait_for 30 '[ -n "$(outcomes lost)" ]'
eq "a unit whose lock has ended is stopped" "$(running)/$(outcomes lost | wc -l)" 0/1
open_gate
systemctl start brokerd
wait_for 60 '[ "$(ends away)" = 1 ]'
eq "its message comes again" "$(runs away)/$(ends away)" 2/1

section "other kinds of units"
drop_in job@ test WatchdogSec=1s LimitCORE=0
echo "watched hang" | send
wait_for 60 '[ -n "$(outcomes reject)" ]'
has "the watchdog rejects" "$(outcomes reject)" "(watchdog)"
drop_in job@ test Type=oneshot
printf '%s\n' "shot1 again" "shot2 term" | send
wait_for 60 '[ "$(ends "shot.")" = 2 ]'
eq "oneshot units are tried again" "$(runs 'shot.')/$(ends 'shot.')" 4/2
drop_in job@ test ExecStart= ExecStart=/usr/bin/mended
echo "patient ok" | send
wait_for 60 '[[ $(j -u $daemon -o cat) == *"could not run"* ]]'
ln -s job /usr/bin/mended
has "a program that is missing rejects nothing" "$(j -u $daemon -p err -o cat)" "exit status 203"
wait_for 60 '[ "$(ends patient)" = 1 ]'
eq "its message runs when it is there" "$(ends patient)" 1
wait_for 60 is_done

drop_in job@ test RuntimeMaxSec=8s
systemctl restart $daemon
section "$messages messages through 20 units"
: >/run/jobs/log
seq "$messages" | awk '{
    split("fail again never kill term", kinds)
    print "m" $1, $1 % 250 == 7 ? "hang" : $1 % 50 in kinds ? kinds[$1 % 50] : "ok"
}' >/tmp/plan
planned() { grep -cE " ($1)\$" /tmp/plan; }
names() { grep -E " ($1)\$" /tmp/plan | cut -d ' ' -f 1 | sort; }
began_at=$SECONDS
send </tmp/plan
want="$(planned 'ok|again|term') accepted, $(($(planned 'again|term') + 3 * $(planned never))) \
released, $(planned 'fail|kill|hang') rejected, 0 lost"
until [[ $(p StatusText $daemon) == *"$want" ]] || ((SECONDS > began_at + 60 + messages / 15)); do
    sleep 1
done
echo "# $((SECONDS - began_at)) s; CPU seconds since each has started: \
$(ps -o comm=,cputimes= -C systemd,polkitd,dbus-daemon,martlet-activat,brokerd,systemd-journal | xargs)"
has "the daemon's count" "$(p StatusText $daemon)" "0 of 20 units run; $want"
wait_for 30 is_done
eq "the group's lag" "$(lag)" 0
t "those that exit with 0 have ended once" diff <(names 'ok|again|term') \
    <(sed -n 's/^end //p' /run/jobs/log | sort)
t "each has run as often as its exit statuses ask for" diff \
    <({ names '.*' && names 'again|term|never' && names never; } | sort) \
    <(awk '$1 == "begin" { print $2 }' /run/jobs/log | sort)
t "the dead letters are the $(planned 'fail|never|kill|hang') that failed, were killed or timed out" \
    diff <(names 'fail|never|kill|hang') <(consume dead | grep -aE '^m[0-9]+ ' | cut -d ' ' -f 1 | sort)
eq "timeouts in the journal" "$(outcomes reject | grep -c '(timeout)')" "$(planned hang)"
eq "units that are left" "$(systemctl list-units --all --no-legend --plain 'job@*' | wc -l)" 0
eq "files that are left" "$(ls -A /run/martlet-activatord/job/)" ""
echo "# the daemon has $(awk '/^VmHWM/ { print $2 }' "/proc/$(p MainPID $daemon)/status") KiB at most"
t "all stop" systemctl stop martlet.target
finish
