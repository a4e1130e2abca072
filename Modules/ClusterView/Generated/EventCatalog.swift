// Written by EventCatalogTests from systemd/catalog/martlet.catalog; do not edit.
// swift-format-ignore-file

/// What the journal's catalog says of the events that a time line shows.
enum EventCatalog {
    static let text = #"""
-- 81ce66a1df8a408987777f6e0d2bf029
Subject: The daemon is ready and answers clients
The daemon has recovered its log, bound its listeners and started its Raft groups.
Nothing needs to be done.
-- dd4a71d07335451a9c105e44a9ee44c1
Subject: The daemon has begun to stop
The daemon gives leadership away, tells clients where to go on, writes what is queued and ends.
Nothing needs to be done. If nobody wanted it: journalctl -u @_SYSTEMD_UNIT@ -e, and who has used
systemctl or apt at that time (journalctl _COMM=sudo).
-- 0d58f93156c1487abde4fb990c6de1d5
Subject: The daemon waits before it stops, since others would lose a quorum
It was asked to stop while another member is away, cannot write, or stops as well.
Without both of them, nobody could write to what the line above names.
It serves on and stops as soon as the other one is back,
or when the time of stop_wait_ms is over. Bring the other one back (systemctl start brokerd there).
Members that are asked at the same time stop one after another by themselves. To stop at once
nevertheless, ask a second time: systemctl kill -s TERM @_SYSTEMD_UNIT@
Beforehand, martlet cluster can-stop says whether a stop would wait.
-- 4761695b766344d4aeb87a373e507592
Subject: The daemon has stopped
The daemon has written everything and ended with status 0.
Nothing needs to be done. To start it again: systemctl start @_SYSTEMD_UNIT@
-- 07ffd9ec02f94fa3895e7b372eff4d5b
Subject: The daemon ends because something failed that it cannot work without
Status 1: systemd starts the daemon again, however often that takes. An address
that it cannot listen on is taken by another process (ss -ltnp) or is not this machine's.
Status 70: a fault of the program. It is started again; please report the lines above.
Status 78: the settings are refused, or the cluster refuses this daemon. Correct what the message
names, then start the unit again.
-- 5b4537316ae84f58a1c1c10416ed2d60
Subject: The settings file is refused
At a start the daemon ends with status 78 and is not restarted; at a reload the old
settings stay in force.
Correct the file, check it with --config FILE --check-config, then start or reload.
-- d3bbca3a434443d8a8c947a0e01775a9
Subject: The settings were read again
The file was read again and accepted. Keys that need a restart keep their old values
until then: systemctl restart @_SYSTEMD_UNIT@
-- deb58345f90143e195c9933d1d70f816
Subject: The data directory cannot be used
A failed write is never tried again and never acknowledged, since the kernel may have
thrown the data away. The daemon ends with status 74 and is not restarted. If it is a broker
and not its first data directory, it is started again and goes on without that one.
"is of format": another version of Martlet has written the data, and this one cannot read it.
Nothing was changed. Install that version, or a later one, again and start the unit.
"Read-only file system" at a start: see in dmesg whether the disk has failed. If not: the unit
may write only in its own folder, such as /var/lib/martlet/broker. For any other place:
systemctl edit @_SYSTEMD_UNIT@, [Service] ReadWritePaths=/the/place
"Permission denied": the directory and its files must belong to the user martlet, who must also
be able to enter the folders above it, such as /var/lib/martlet.
"while it was in use": a file or the directory was taken away. If it was moved, unmounted or
mounted over, put the original back first. Then start the unit.
Otherwise check the disk (dmesg, smartctl). If it must be replaced, start the daemon on
an empty data directory: the cluster fills it again from the other replicas. A controller
also needs martlet cluster replace-controller; if it was the only one, recover-controllers.
-- f3bce2f34f4b435dbb7512d6a4d0d7b5
Subject: A part of the daemon makes no progress; the watchdog is no longer fed
The first line above names the part and for how long it has stood still. Unless it goes on
within WatchdogSec= (15 s), systemd ends the daemon with SIGABRT and starts it again. Nothing
that was acknowledged is lost.
The lines below it are the daemon's state at that moment: every other part, every thread,
queues and groups. Look for the thread that belongs to the part:
WAL writer, segment writer, log reader, housekeeper, metadata writer (threads wal, segments,
reader, housekeeper, metadata) in state D: the disk does not answer. dmesg; iostat -x 1;
smartctl -a on the disk below the data directory.
event loop (thread NIO-ELT) in state R: it computes without an end, which is a fault of the
program. Please report it with these lines.
All threads in state R or S at the same time: the machine has no processor time left, or was
suspended. top; journalctl -k for "blocked for more than" and "clocksource".
-- 9aebd16a26da4a47a8e576a1663f11a6
Subject: A part of the daemon that made no progress does so again
The daemon goes on without a restart. If it happens again and again, look at what the entry
about the stall says of the disk and of the machine.
-- 061584ed144d43b6a1e464f5e21e02b1
Subject: A new cluster was created
All configured controllers were empty and agreed on a new cluster id.
If a cluster existed before, its controllers' data directories are missing: stop the
controllers now and bring the directories back.
-- 22adef9a588441a9bc133569639c583f
Subject: A peer or a data directory belongs to another cluster
Nothing of the other cluster is changed or deleted. Check the list of controllers and
the data directory in the settings file.
A controller that has lost its data may have begun a new cluster. If most controllers still have
their data: stop that one, move its new data directory away, name all controllers in its list,
start it, and run martlet cluster replace-controller. If not: stop all controllers, move their
data directories away, and run martlet cluster recover-controllers.
In both cases, first stop a broker that has joined the new cluster, and move its new data
directory away. Keep it: what clients have written there is nowhere else.
-- 5c1f0c9d7f0a4d0c8f4ff2b1d6a7e390
Subject: The cluster uses the features of a newer release
Every daemon knows them, so nothing needs to be done. From now on a daemon of an older release is
refused, or ends and names the release that it needs: install that one there. There is no way back
to the older release. With auto_upgrade_features: false this waits for martlet cluster upgrade.
-- 62e156c001f74a7b8e08c3e93e0ccd15
Subject: A controller has become the leader
Topics and brokers can be changed again. Nothing needs to be done. If it comes every few seconds,
the controllers do not reach each other in time: look at their machines' load, disks and network.
-- cf6ffae549b04947b33fa8d95e8cdbdc
Subject: A controller has all entries and votes from now on
Nothing needs to be done. Three controllers survive the loss of one of them, five of two;
two survive none. martlet cluster status shows them.
-- 77a19c4a06a849b2acd3be80b661218f
Subject: A controller is no member of the controllers any more
It may be stopped, and its data directory deleted. To add it again, empty the directory
first, start it, and run martlet cluster add-controller.
But after martlet cluster replace-controller this is about the lost data only: the controller that
runs under this number now is a member. Leave it and its data directory alone.
-- 7610121539d84c2d89061d1839ab5517
Subject: A broker is online
It takes part again: its replicas catch up by themselves. Nothing needs to be done.
-- 89fec2d6d54d4f9dbd1ff805a2bab7a7
Subject: A broker is silent and counts as offline
The broker has sent no heartbeat for broker_silence_ms. Partitions go on as long as a majority of
their replicas is elsewhere; martlet cluster status shows those that do not.
On the broker's machine: systemctl status brokerd; journalctl -u brokerd -e
If it runs there: can it reach the controllers' peer addresses? (ss -tn; ping; firewall)
-- 6d0b7c52a3e94f1e8a47c19be2f05d38
Subject: A broker has stopped
The broker was asked to stop and has told the controllers. Partitions go on as long as a majority of
their replicas is elsewhere.
Nothing needs to be done if somebody wanted it. To start it again: systemctl start brokerd
-- 424feaaa28d2443cb7b180de96d0fc72
Subject: The controllers do not take this broker into the cluster
"broker ID taken": another broker has this broker_id, with its data, and this one ends with status
78. Give it a number of its own, or, if the other one is gone for good, run
martlet cluster replace-broker with that number, and start this one again.
"broker ID in use": another run under this number was heard a moment ago. It is asked again until
that one is silent, or has shown that it lives.
"older copy of the data directory": a backup or a snapshot was put back, or the disk has lost what
it had confirmed. This one ends with status 78. Move its data directory away and start it with an
empty one: the other copies fill it. If this copy is all there is, martlet cluster accept-copy lets
it in.
"wrong peer address": advertised.peer in the settings here, or the name server that the controllers
ask, must be corrected. /etc/hosts on the controllers' machines does, too. If this machine is behind
NAT, or this is a container: add the entry that the message names to peer_networks of all other
daemons, and reload them.
-- 9937a63e858e4bac9db3f62f6afa83a1
Subject: A topic was created
Nothing needs to be done. If nobody wanted it: auto_create_topics makes a topic when a client
first names it.
-- 44e8b9befc654d27b7b0e936b97b843c
Subject: A topic gets more copies, since there are brokers enough now
It was created without a number of copies when there were too few brokers for three. Nothing needs to
be done: it is written and read meanwhile, and martlet cluster status shows how far it is.
A topic that is to keep its number has martlet.replication.factor=fixed among its settings.
-- ff5bb814f4774d66b9858fe36400e2c6
Subject: A topic was deleted
The topic's data is deleted on every broker, on one that is away as soon as it is back. It cannot
be brought back from Martlet; another copy would have to be outside of it.
-- 042fcc9aa7b84914babac0b1cbe43629
Subject: A topic has got more partitions
Records with a key may go to another partition than before. Nothing needs to be done.
MARTLET_PRINCIPAL and MARTLET_ADDRESS of the line (journalctl -o verbose) say who it was and from where;
without them the cluster did it itself. martlet audit shows all changes.
-- c18ff9adadaa46838d06b865cb644f35
Subject: A setting of a topic or of all brokers was changed
It holds at once, on every broker. A shorter retention deletes records soon: take it back if nobody
wanted it (martlet topic alter, or martlet cluster config).
MARTLET_PRINCIPAL and MARTLET_ADDRESS of the line (journalctl -o verbose) say who it was and from where;
without them the cluster did it itself. martlet audit shows all changes.
-- 2970d91418ed4deab5523d9fa1dff839
Subject: A quota of clients was changed
The brokers slow down clients that ask for more. martlet_quota_waits_total says whether any
do.
MARTLET_PRINCIPAL and MARTLET_ADDRESS of the line (journalctl -o verbose) say who it was and from where;
without them the cluster did it itself. martlet audit shows all changes.
-- 2bfc3645eb984abe80a516e3116af288
Subject: What a user logs in with was changed
The connections of a user who was deleted are closed at once. After a change of the password they go on
until they end, or have to log in again (login_lifetime_minutes).
MARTLET_PRINCIPAL and MARTLET_ADDRESS of the line (journalctl -o verbose) say who it was and from where;
without them the cluster did it itself. martlet audit shows all changes.
-- cb746e8a33204b79b0d513bc3016d10d
Subject: Rules that say who may do what were changed
They hold at once, on every broker whose settings have authorization: on. martlet acl explain says
which rule decides.
MARTLET_PRINCIPAL and MARTLET_ADDRESS of the line (journalctl -o verbose) say who it was and from where;
without them the cluster did it itself. martlet audit shows all changes.
-- 7524f9a05a7c45658bf72de073d09389
Subject: A partition's replicas are to be elsewhere
New replicas are filled from the others while clients go on; when they have caught up they
take the places of those that leave, whose data are then deleted.
Follow it with: martlet cluster status
To go back: martlet cluster reassign @MARTLET_TOPIC@/@MARTLET_PARTITION@ --cancel
A topic that begins with a dash comes last, behind the options and "--".
-- a0b6f7f1692147019d9b62396df6190b
Subject: A partition's replicas are where they were to be
Nothing needs to be done.
-- 99ea8e11501942589ccc3215d6b0a5cd
Subject: A replica is lost or damaged and another one takes its place
The broker came back with an empty data directory, or has found damage in its log. A new
replica on the same broker is filled from the others; nothing that was acknowledged is lost
as long as a majority of the partition's replicas is whole. Otherwise the partition stays down,
and so does one with a single copy: martlet cluster doctor says what to do.
If a disk was only not mounted: stop the broker, mount it and start the broker again. Look
for the reason in the broker's own journal; disks that damage data should be replaced.
-- be9e353dc1414b55b6efebaadd952a86
Subject: A partition starts again from one copy or from none, since the others are lost
Somebody has run martlet topic recover. Clients can read and write again. New copies are filled as
soon as their brokers are there; where those are gone for good, say where the copies are to be:
martlet cluster reassign
-- 442c587f6ec24498ac7973768f840ea5
Subject: A replica here has become its group's leader
Of a partition, clients write to and read from this broker from now on; they find it by themselves.
Nothing needs to be done. If a group changes its leader again and again, look for slow disks and
a slow network between its brokers: the line says what this one saw of the leader before.
The whole story, from the journals of all machines (--host):
martlet why @MARTLET_TOPIC@/@MARTLET_PARTITION@
A topic that begins with a dash comes last, behind the options and "--".
-- a88a802fc4544cb9a731656b274a25c9
Subject: A replica here is no longer its group's leader
Another replica leads the group, or an election is under way, which takes about a second. Clients
find the new leader by themselves.
Nothing needs to be done unless no broker says within some seconds that it leads the group:
journalctl MARTLET_GROUP=@MARTLET_GROUP@ on all brokers, or
martlet why @MARTLET_TOPIC@/@MARTLET_PARTITION@
A topic that begins with a dash comes last, behind the options and "--".
-- 94de42a8eac14d07ac686f7e9ebf1885
Subject: A group has lost its quorum
Its leader here hears no majority of the replicas and has stepped down. Nothing that was
acknowledged is lost, but nothing can be written until a majority is back: it may be that the
others have chosen a leader among themselves, and only this machine is cut off.
martlet cluster status shows which brokers are away: start those (systemctl start brokerd), or
mend the network between this machine and the others.
-- fa6ade754a8a42cf833b0153f427d566
Subject: A torn write at the log's end was cut
The process or the machine ended in the middle of a write. Nothing needs to be done.
Damage to a whole last write looks the same: then an only copy has lost its messages.
If the machine was not switched off: journalctl -b -1 -e for the reason of the crash.
-- 777afb4b65884247971121765c70a3dd
Subject: A replica's data is damaged; it neither votes nor acknowledges
The replica takes no part in votes until it has been filled again from the others, which a
controller brings about by itself while a majority of the group is whole. For the only copy of a
partition, see martlet-operations(7) on copies that are damaged as a whole.
Check the disk and the memory of this machine: dmesg; smartctl -a; a disk that damages data
should be replaced. martlet log verify reads a whole data directory, also while the daemon runs.
-- 1e5c1eafa60040dc89adc02d746cafe9
Subject: A file of the write-ahead log was damaged and is set aside
The daemon goes on. What the damaged places held was found elsewhere, or is named in lines of its
own; the file is kept, never used again, and may be deleted. Check the disk and the memory of this
machine: dmesg; smartctl -a; a disk that damages data should be replaced.
If the end of the log is cut off or missing, a partition without another copy may have lost its
newest records, and uses their offsets again. No line names these partitions.
-- 9de73e6b870847b59b9bb171c639fea0
Subject: An entry of a replica is damaged and is fetched from another one
Nothing is lost and nothing needs to be done: the replica goes on voting and storing, and asks the
others until one of them can give the entry back. Until then clients that read just this place
from this broker are asked to try again. If no replica has it whole, its records are lost:
martlet topic trim deletes them with all before them, and readers and new copies go on.
Check the disk and the memory of this machine: dmesg; smartctl -a; a disk that damages data
should be replaced.
-- aa26ed28a93a43278298accae942a5ad
Subject: A damaged entry is whole again
Another replica had it, or had compacted it and has sent its state instead. Nothing needs to be
done.
-- 3cd0dd6a0be845dd8eda1a1c52b5bd5c
Subject: What is kept beside an entry was damaged and is written again
Nothing is lost and nothing needs to be done: it could be made again of what is whole here.
Check the disk of this machine: smartctl -a; a disk that damages data should be replaced.
-- d29730576355487ea2a3eb91017e07a5
Subject: An entry is damaged of which there is no other copy
The partition has one replica. If the message says that the entry may be whole, the disk has only
refused to read it: delete nothing, and see martlet-operations(7).
Otherwise the records at these offsets are lost. Everything before and
after them is served. Consumers get the error CORRUPT_MESSAGE there until they go on behind it:
with a seek in the application, or, while the group's consumers are stopped, with
martlet group reset GROUP TOPIC/PARTITION --to N, where N is the offset after the last lost one.
Share groups, backups and new copies stop there, too. All of them go on once these records and
those before them are deleted; the later ones stay:
martlet topic trim @MARTLET_TOPIC@ --partition @MARTLET_PARTITION@ --before N
A topic that begins with a dash comes last, behind the options and "--".
An entry with "no records" may have held delayed messages, or said what became of them. If that is
lost, a cancelled message is delivered, a delivered one comes again, and a half message that was
rolled back or committed is prepared again. Look at martlet delayed list, and cancel or decide
these again; see martlet-delays(7).
In __consumer_offsets and __transaction_state, groups and transactions go on, but that one change
may be forgotten. Read about internal topics in martlet-operations(7), then trim with --before end.
Partitions with three replicas repair such an entry by themselves. Check the disk and the memory
of this machine: dmesg; smartctl -a; a disk that damages data should be replaced.
-- 35ad8fee60444bc4afc38f59e3dead54
Subject: A sync of the data directory takes long
Producers with acks=all wait for every sync. Check what else uses the disk (iostat -x 1; iotop),
and the disk itself (dmesg; smartctl -a). The metric martlet_wal_sync_duration_seconds shows how
long syncs take. One of 20 seconds and more counts as a hang.
-- 422db2445bc840f38cb00b842eb8e546
Subject: A broker's network link is slow
Records wait for the network on their way from this broker, and another broker sends far more. So
this one hands its leaderships over. Its partitions refuse new records until those that wait have
crossed the link. Check the link's speed and errors (ethtool; ip -s link), and what else uses it.
After about six minutes the broker gets its leaderships back, for another try.
-- 594826d7d7fb479c86a961f429e7f27f
Subject: The disk of the data directory is nearly full
Everything still works. Below disk_full_percent the daemon refuses clients' records, until there is
room again. Make room: delete topics that nobody needs (martlet topic delete), or what else lies on
the disk (df -h; du -xh / | sort -h | tail), or give the data directory a larger one.
-- 2b440737981d4c65be0ae55a9dddbf31
Subject: The disk is full: clients' records are refused
Producers get KAFKA_STORAGE_ERROR and try again by themselves. Nothing that was acknowledged is
lost; reads, consumer groups, elections and deletions go on, and so does a restart. Only while
nothing at all is left for the log are offsets of groups refused, too.
Make room: martlet topic delete works now, too; df -h shows the disk. Writing begins again by itself
a second after there is room. Partitions with a majority of their replicas on other disks are led
there meanwhile.
-- 5db18edea4534e38a0e62eda7a99ebc4
Subject: The disk has room again
Clients' records are taken again. Nothing needs to be done.
-- cbab0d674c154613833eb7a1000a230a
Subject: A broker has started without one of its data directories
Its disk may not be mounted, or it is broken. The broker goes on with the others, and so do the
partitions that have further copies. If the disk is well, mount it (findmnt, mount -a) and restart the
broker: within missing_directory_wait_ms of the controllers that costs nothing. After that, the
cluster fills the missing copies again, on the broker's other disks.
An empty folder is not taken for a new disk by itself, since a disk that is not mounted looks the
same. If you have replaced the disk, mount the new one, and with the path that the line above names:
    mkdir -p PATH && touch PATH/new-disk && chown martlet PATH
    systemctl restart brokerd
The broker removes the file and uses the disk. What had its only copy on the old disk is lost.
If the disk failed while the broker ran, this start leaves it out, and the next one tries it again.
-- cbcc754fb3824d789f7da9eed4ff7626
Subject: A transaction is open for too long
Consumers with isolation.level=read_committed get nothing behind its first record; others, and producers,
go on. A transaction coordinator aborts what takes too long by itself, so either no coordinator knows this
one, or a broker that holds one of its partitions is away: martlet cluster doctor.
martlet txn describe --partition TOPIC/NUMBER says whose it is. If no coordinator knows it,
martlet txn abort --partition TOPIC/NUMBER ends it: its records count as never written.
-- 90f0c1b4f30d4973b7a9769239fa4685
Subject: A transaction that was open for too long has ended
Consumers with isolation.level=read_committed go on.
-- e57ed272fb7746c8adb6fe7d0242b043
Subject: New certificates are in use
Connections that were open before go on with the old ones. martlet cert status shows the certificates
of all daemons.
-- 8b9bf1509c124c32838541a2f9d27eec
Subject: New certificates are wrong and not used
Nothing has changed: connections are still shown the certificate that was read last, until it expires.
Put the file that the message names right, and reload the daemon (systemctl reload).
-- ae1e0c10886f4187891cc24d3e65f3df
Subject: A certificate expires soon, or has expired
Once it has expired, clients and other daemons refuse to connect. Make a new one (martlet cert renew, or
your own authority), put its files in place of the old ones, and reload the daemon (systemctl reload):
no connection is closed. For authorities (names that end with _ca), add the new one to the file before
the certificates that it has signed are in use.
-- 55beca7fdaf54d018571f6dc47c3444f
Subject: The certificate for other daemons is not this daemon's
Each daemon needs a certificate of its own, which holds its role and number. Put the right one in the
place of this one (martlet cert install), and reload the daemon (systemctl reload).
"""#
}
