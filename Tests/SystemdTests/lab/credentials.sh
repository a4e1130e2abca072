#!/bin/bash
# Runs inside the container: `martlet cert install --credentials`, a renewal, and an activator that
# logs in over TLS.
# shellcheck source=checks.sh
. /usr/lib/lab-checks.sh
export HOME=/root
cd /root || exit
store=/root/martlet-certificates
serial() { openssl x509 -noout -serial "$@"; }
shown() { openssl s_client -connect "127.0.0.1:$1" </dev/null 2>/dev/null | serial; }
as_app() {
    timeout 30 kcat -b 127.0.0.1:9093 -X security.protocol=SASL_SSL -X sasl.mechanism=SCRAM-SHA-512 \
        -X ssl.ca.location=/etc/martlet/tls/client-ca.crt -X sasl.username=app \
        -X sasl.password=a-long-secret "$@"
}

installed
section "$(systemctl --version | head -1): certificates as credentials"
t "certificates are made" martlet cert init --broker 1=127.0.0.1 --controller 1=127.0.0.1
t "and installed" martlet cert install $store/machines/127.0.0.1 --credentials --peers on
has "it says what comes next" "$(cat "$said")" "systemctl daemon-reload"
eq "the key is root's alone" "$(stat -c '%U %a' /etc/martlet/tls/peer.key)" "root 600"
refuses "the daemons' user cannot read it" setpriv --reuid martlet --regid martlet --clear-groups \
    cat /etc/martlet/tls/peer.key
for daemon in brokerd controllerd; do
    t "the settings of $daemon are right" $daemon --config /etc/martlet/$daemon.yaml --check-config
done
systemctl daemon-reload
t "the daemons start" systemctl start controllerd brokerd
wait_for 30 '[[ "$(p StatusText controllerd)" == *"1 broker online"* ]]'
has "they talk to each other" "$(p StatusText controllerd)" "1 broker online"
first=$(serial -in /etc/martlet/tls/server.crt)
eq "the broker shows its certificate" "$(shown 9093)" "$first"
mkdir -p .config/martlet
cp $store/clients/admin/* .config/martlet/
has "the administrator comes in" "$(martlet cluster status 2>&1)" healthy
t "and makes a topic" martlet topic create orders --partitions 1
install -m 600 <(echo a-long-secret) /etc/martlet/secret
t "and a user" martlet user create app </etc/martlet/secret
martlet acl allow app --write orders >/dev/null
martlet acl allow app --read orders --group compress >/dev/null
t "who writes over TLS" as_app -P -t orders <<<before
t "a reload changes nothing" systemctl reload brokerd controllerd
eq "nothing has failed" "$(j -u brokerd -u controllerd -p err -o cat)" ""

section "an activator with a password"
cp /usr/share/doc/martlet/examples/compress@.service /etc/systemd/system/
printf '%s\n' "topic: orders" "bootstrap: 127.0.0.1:9093" "tls:" "  ca: credential:ca.crt" \
    "user: app" "password_file: credential:password" >/etc/martlet/activators/compress.yaml
drop_in martlet-activatord@compress secrets LoadCredential=password:/etc/martlet/secret \
    LoadCredential=ca.crt:/etc/martlet/tls/client-ca.crt
martlet group config compress share.auto.offset.reset=earliest >/dev/null
t "it starts" systemctl start martlet-activatord@compress
wait_for 60 '[[ $(p StatusText martlet-activatord@compress) == *" 1 accepted"* ]]'
eq "and runs the message" "$(zcat /var/lib/compress/*.gz)" before

section "a renewal"
t "new certificates and keys are made" martlet cert renew 127.0.0.1 --new-keys
t "and installed, without the option" martlet cert install $store/machines/127.0.0.1 --yes
has "it asks for a restart" "$(cat "$said")" "systemctl restart"
eq "the key is still root's alone" "$(stat -c '%U %a' /etc/martlet/tls/peer.key)" "root 600"
second=$(serial -in /etc/martlet/tls/server.crt)
t "the certificate is another one" test "$first" != "$second"
eq "until a restart the old one is shown" "$(shown 9093)" "$first"
t "the daemons restart" systemctl restart controllerd brokerd
eq "the new one is shown" "$(shown 9093)" "$second"
t "the user writes again" as_app -P -t orders <<<after
wait_for 60 '[[ $(p StatusText martlet-activatord@compress) == *" 2 accepted"* ]]'
eq "and the activator has logged in again" "$(zcat /var/lib/compress/*.gz)" beforeafter
t "all stop" systemctl stop martlet.target
finish
