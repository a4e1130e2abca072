# brokerd, broker 1 of a cluster on this machine: one controller and three brokers on loopback.
# Every key that exists stands here with its unit, its default and its limits.
# Check a changed file with: brokerd --config FILE --check-config

# The broker's number; no other broker of the cluster may have it.
# required | 0 to 2147483647
broker_id: 1

# Where the log lives; a relative path begins where brokerd was started, and the option
# --data-directory wins over this key.
# default: /var/lib/martlet/broker
data_directory: data/broker1

# Instead of data_directory: a directory on each of several disks. Each replica lies in one of them.
# The first one also holds what the broker keeps for itself: it cannot do without that one. If
# another one is missing at a start, or fails, this costs only the replicas there, and the cluster
# fills them again on the other disks. If you have replaced a disk, the first or another one, create an
# empty file new-disk at its path (touch /srv/disk2/martlet/new-disk) and restart the broker. Unless all
# its directories are empty, it does not take an empty folder for a new disk by itself, since a disk
# that is not mounted looks the same. Under systemd each path but /var/lib/martlet/broker needs
# ReadWritePaths= in a drop-in (systemctl edit brokerd).
# default: none | 1 to 32 paths, none inside another
# data_directories: [/srv/disk1/martlet, /srv/disk2/martlet]

# A name for the place where the broker stands; replicas are spread over racks. A consumer whose
# client.rack is the same reads from the replicas there.
# default: none
# rack: room-1

# Where brokerd listens.
listeners:
  # Kafka clients, without TLS and logins; off closes it, where client_listeners hold another one.
  # default: 127.0.0.1:9092
  client: 127.0.0.1:9092
  # Brokers and controllers; loopback only without peer_tls (or insecure_peers). default: 127.0.0.1:9192
  peer: 127.0.0.1:9192
  # The web page, /metrics and /health. default: 127.0.0.1:9644
  http: 127.0.0.1:9644

# What others are told to connect to; needed when a listener is 0.0.0.0 or [::].
advertised:
  # default: listeners.client
  client: 127.0.0.1:9092
  # Peers know this daemon by it. If it holds an IP address, and else if listeners.peer does, the daemon
  # calls them from there, where they are reached by the same kind of address (IPv4 or IPv6); a name has
  # to stand for all addresses from which it may call.
  # default: listeners.peer
  peer: 127.0.0.1:9192

# Further listeners for Kafka clients, by names of your own, which have to be the same on all brokers:
# clients are told the addresses of the listener that they have connected to. advertised is what they are
# told, if that is not the address. tls is off, on or mutual: then clients have to show a certificate,
# which says who they are. sasl lists how they log in: SCRAM-SHA-256, SCRAM-SHA-512, PLAIN, OAUTHBEARER.
# An address that other machines reach needs tls and users (mutual or sasl), or insecure: true. PLAIN
# always needs tls.
# default: none | at most 8
# client_listeners:
#   secure:
#     address: 0.0.0.0:9293
#     advertised: b1.example:9293
#     tls: on
#     sasl: [SCRAM-SHA-512]

# Other machines may reach listeners.client, which has no TLS and asks nobody who they are. Without this,
# --check-config refuses such an address; a broker starts with it, and warns.
# default: false
insecure_clients: false

# The certificate that the listeners with TLS show. Each is a file in PEM form, or credential:NAME for a
# credential of the systemd unit. A reload (systemctl reload, or SIGHUP) takes new files for new
# connections; files that are wrong change nothing, and are named in the journal.
tls:
  # The certificate, and those between it and its authority. default: /etc/martlet/tls/server.crt
  certificate: /etc/martlet/tls/server.crt
  # Its private key, without a password. default: /etc/martlet/tls/server.key
  key: /etc/martlet/tls/server.key
  # The authorities whose client certificates are believed, for tls: mutual and http_tls: mutual.
  # default: /etc/martlet/tls/client-ca.crt
  client_ca: /etc/martlet/tls/client-ca.crt
  # Client certificates that are refused: a file with one serial number in hexadecimal digits per line.
  # default: none
  # revoked: /etc/martlet/tls/revoked

# The web page, /metrics and /health are served with TLS. With mutual, only to those who show a
# certificate of tls.client_ca: the metrics hold the names of topics and groups.
# default: false | false, true, mutual
http_tls: false

# Other machines may reach listeners.http although http_tls is not mutual. Without this, --check-config
# refuses such an address; a daemon starts with it, and warns.
# default: false
insecure_http: false

# The web page and its API at listeners.http; see martlet-console(7). It is a Kafka client of the
# cluster. Where clients log in, its visitors do, and they have the same rights.
console:
  # Whether it is there. default: true
  enabled: true
  # Visitors may write messages although authorization is off. Where it is on, the right to write to the
  # topic decides. default: false
  produce: false
  # The listener for Kafka clients that it connects to: client, or one of client_listeners that wants
  # no certificates. auto is the first one with sasl, or else the first one. default: auto
  listener: auto
  # The authorities that have signed the brokers' certificates, if that listener speaks TLS.
  # default: tls.client_ca
  # ca: /etc/pki/company-ca.crt
  # From where other machines may visit it, in CIDR form; this machine always may. Its listener has to be
  # open to other machines, too, and passwords need http_tls. default: [] | at most 1000 entries
  networks: []
  # The names under which browsers reach it, besides IP addresses, localhost and the advertised names.
  # Requests for other names are refused. default: [] | at most 100 entries
  hosts: []

# How the name in a client's certificate becomes that of a user: Kafka's rules, such as
# "RULE:^CN=([^,]+),OU=apps,.*$/$1/L", of which the first counts that fits; DEFAULT is the whole name.
# default: [], the common name (CN) | at most 100 rules
principal_rules: []

# All controllers of the cluster, one entry ID@HOST:PORT each: where to look for their leader. Which
# others there are by now, the broker learns from them and notes.
# unit: text | required | 1, 3 or 5 entries
controllers: ["1@127.0.0.1:9190"]

# Peers talk without TLS on addresses that are not loopback. Anyone who reaches such a listener can
# join as a new broker, and anyone between two daemons can read, change and command everything: use a
# network that belongs to the cluster alone.
# default: false
insecure_peers: false

# TLS between the daemons of a cluster. Each shows a certificate that names it, and refuses all others.
# The files may be credentials of the systemd unit: credential:NAME. A reload (systemctl reload, or SIGHUP)
# takes new files for new connections.
peer_tls:
  # With "on", daemons speak TLS 1.3 and nothing else, and the peer listener may have any address. With
  # "optional", they speak it with those that do, too. That is the way from "off" to "on": set it on every
  # daemon, one restart after the other, and then set "on" in the same way. Until then, whoever can change
  # what daemons send can switch TLS off.
  # default: off
  mode: off
  # This daemon's certificate, and those between it and its authority, in PEM form.
  # default: /etc/martlet/tls/peer.crt
  certificate: /etc/martlet/tls/peer.crt
  # The private key of the certificate, in PEM form without a password.
  # default: /etc/martlet/tls/peer.key
  key: /etc/martlet/tls/peer.key
  # The authorities that sign the certificates of this cluster's daemons, and of nobody else.
  # default: /etc/martlet/tls/peer-ca.crt
  ca: /etc/martlet/tls/peer-ca.crt
  # A file with the serial numbers of certificates that are refused, one in hexadecimal digits per line.
  # Connections that are open stay open.
  # default: none
  # revoked: /etc/martlet/tls/peer-revoked
  # The URI that a daemon's certificate holds among its alternative names; {role} is broker or controller,
  # {id} its number. The same on all daemons.
  # default: martlet://{role}/{id}
  identity: "martlet://{role}/{id}"

# Networks from which peers may connect, in CIDR form; an empty list allows every address. A reload
# (systemctl reload, or SIGHUP) applies it and closes the connections that it no longer allows.
# default: [] | at most 1000 entries
peer_allow_list: ["127.0.0.0/8", "::1/128"]

# From where else peers call, as behind NAT or from a container: HOST@NETWORK, with the host of their
# advertised.peer, and an address or a network in CIDR form, such as "b2@203.0.113.7". Whoever calls
# from there may speak in that host's name. The journal names the entry that is missing; a reload
# applies it.
# default: [] | at most 1000 entries
peer_networks: []

# With "single", each request to a peer has a connection of its own. With "pooled", it stays open for the
# next one, for 20 seconds: this saves handshakes where there are many daemons and peer_tls is on.
# default: single
peer_connections: single

# Time to open a connection to a peer. A call also ends if the network does not deliver its
# request for so long, or for 3 seconds if that is more.
# For a controller it is at most 2 seconds, since heartbeats wait meanwhile.
# unit: milliseconds | default: 10000 | 10 to 300000
inter_broker_connect_timeout_ms: 10000

# Time for a whole call to a peer, from connecting to the answer.
# unit: milliseconds | default: 30000 | 10 to 600000
inter_broker_deadline_ms: 30000

# A topic is created when a client first names it.
# default: true
auto_create_topics: true

# How many topics are created so in a second, and thus by one request at most. A client that names
# more is told to ask again, and gets the others then.
# unit: topics per second | default: 20 | 1 to 10000
auto_create_topics_per_second: 20

# Partitions of a topic that is created without a number.
# If they do not fit under the controllers' partitions_per_broker_max, no topic is created at its first
# use, and producers may just wait. The broker's journal and martlet topic create say why.
# default: 1 | 1 to 10000
default_partitions: 1

# Replicas of each partition of a topic that is created without a number. auto: 3 where there are 3
# brokers or more, else 1; such a topic gains copies by itself when brokers join.
# default: auto | auto or 1 to 9
default_replication_factor: auto

# Partitions of __consumer_offsets; counts only when that topic is first created.
# default: 50 | 1 to 1000
offsets_topic_partitions: 50

# Replicas of each partition of __consumer_offsets; counts only when it is first created.
# default: auto | auto (as above) or 1 to 9
offsets_topic_replication_factor: auto

# Partitions of __transaction_state; counts only when that topic is first created.
# default: 50 | 1 to 1000
transaction_topic_partitions: 50

# Replicas of each partition of __transaction_state; counts only when it is first created.
# default: auto | auto (as above) or 1 to 9
transaction_topic_replication_factor: auto

# A partition returns to its preferred leader, the first in the list of its replicas, once that one
# has been up to date for 15 seconds: after a restart, and when a topic has got more replicas.
# default: true
auto_leader_rebalance: true

# Event loops that partitions and clients' connections are spread over, so that several cores work
# for clients. A partition belongs to one of them while the daemon runs; each start may have another
# number. More than one pays only where there are cores for them. "auto" counts only the cores that
# CPUQuota= and CPUAffinity= of the unit allow.
# default: auto | auto (one for each core but one, and at least one) or 1 to 8
shards: auto

# The largest record batch that a producer may send.
# unit: bytes, KiB, MiB | default: 1MiB | 1KiB to 32MiB, and 16KiB less than wal_file_bytes
message_bytes_max: 1MiB

# Memory that the requests and answers of all clients may hold. When little of it is left, those who
# hold most are read no further, and clients that are too slow are disconnected.
# At least four times message_bytes_max. Below 128MiB no topic takes a message larger than a quarter
# of it, whatever its max.message.bytes. What partitions remember of idempotent producers may take
# about as much again, and so may open and aborted transactions, each: see MEMORY in brokerd(8).
# unit: bytes, KiB, MiB, GiB | default: a quarter of MemoryMax=, else 256MiB | 64MiB to 64GiB
client_memory_bytes: 256MiB

# What is checked of a batch before it enters the log. full: every record in it, so that no consumer
# meets one that it cannot read; compressed batches are decompressed for that, by a thread of their
# own. headers: the checksum and the header, which costs less; then a topic's limits for the times
# of records have no effect. Compacted topics are always checked in full.
# default: full | full, headers
record_validation: full

# Memory for the keys of the log that is being compacted, one log at a time: 64MiB hold 2 million.
# Where there are more, a log is compacted in several steps.
# unit: bytes, KiB, MiB, GiB | default: 64MiB | 16MiB to 64GiB
compaction_memory_bytes: 64MiB

# Clients need rights for all that they do: martlet acl, or any tool for Kafka's ACLs, gives them.
# What no rule allows is denied. Make the rules first and turn this on then, one broker after another.
# Here as everywhere, on and off are the same as true and false.
# default: false
authorization: false

# Who may do everything, whatever the rules say, as "User:admin". With authorization: on and nobody
# here, only those may change rules who have a right to. Clients that do not log in are
# "User:ANONYMOUS".
# default: [] | at most 1000 entries
super_users: []

# A new consumer group waits this long for further members before its first assignment.
# unit: milliseconds | default: 3000 | 0 to 60000 (0 suits a desk, 3000 a fleet)
group_initial_rebalance_delay_ms: 0

# The shortest session timeout that a member of a group may ask for. Clients that are refused for it
# end with INVALID_SESSION_TIMEOUT.
# unit: milliseconds | default: 6000 | 1 to 86400000
group_min_session_timeout_ms: 6000

# The longest one. A member that dies without a word keeps its partitions for so long.
# unit: milliseconds | default: 1800000 | 1 to 86400000, and not below group_min_session_timeout_ms
group_max_session_timeout_ms: 1800000

# The most members of one group. What is noted of all of them together must fit into 1 MB, too.
# After it is lowered, a larger group keeps its members and takes no new ones.
# unit: members | default: 10000 | 1 to 10000
group_max_size: 10000

# How long a group without members keeps the offsets that it has committed. Those of a deleted topic
# go with the topic. In a group with members, offsets of topics that no member subscribes to go this
# long after their commit. So do those of consumers that assign partitions to themselves.
# unit: minutes | default: 10080 (a week) | 1 to 5256000
offsets_retention_minutes: 10080

# What the members and offsets of all groups in one partition of __consumer_offsets may hold; one group
# gets half of it at most. An offset counts 128 bytes, and more with a long note. When it is full, new
# groups are refused, and those that are there go on with a reserve of the same size. The broker may need
# two or three times as much memory as they hold, for each of these partitions that it has.
# unit: bytes, KiB, MiB, GiB | default: 32MiB | 1MiB to 64GiB
offsets_partition_memory_bytes: 32MiB

# The longest transaction that a producer may ask for, by its transaction.timeout.ms. One that lasts
# longer than its producer has asked for is aborted. Committed readers wait behind it until then.
# unit: milliseconds | default: 900000 (15 minutes) | 1 to 86400000
transaction_max_timeout_ms: 900000

# How long a transactional.id is remembered that has no transactions. A producer that comes back later
# has to begin anew.
# unit: minutes | default: 10080 (a week) | 1 to 5256000
transactional_id_expiration_minutes: 10080

# How many delayed messages, retries and dead letters may wait in all replicas of this broker. Each takes
# 50 to 100 bytes of memory; a half message counts as ten, and each full 4 KiB of a message as one more.
# Above it, the partitions that this broker leads refuse further ones. See martlet-delays(7).
# default: 5000000 | 1000 to 20000000
delayed_messages_max: 5000000

# Who is asked whether a half message is to be delivered, by names of your own, which have to be the same
# on all brokers: a topic names one in martlet.half.check. Each has either a url (http only) or a command
# (a full path and its arguments), and a timeout_ms (default 5000, 10 to 60000). The answer is the word
# commit or rollback. See martlet-delays(7).
# default: none | at most 16
# check_backs:
#   orders:
#     url: http://127.0.0.1:8080/check
#   billing:
#     command: [/usr/local/bin/check-billing, --quiet]
#     timeout_ms: 2000

# Tokens (JWT, signed with RS256 or ES256) that clients can log in with, at listeners whose sasl holds
# OAUTHBEARER. issuer and audience are needed for that.
oauth:
  # Who must have issued a token: its iss. default: none
  issuer: ""
  # For whom a token must be: its aud. default: none
  audience: ""
  # The file with the issuer's public keys, a JWK set. Martlet calls nobody: let a timer fetch the file,
  # and reload the broker (systemctl reload, or SIGHUP). default: /etc/martlet/oauth.jwks
  jwks: /etc/martlet/oauth.jwks
  # The claim that names the user. default: sub
  principal_claim: sub

# After so long a client has to log in again on its connection, as most do by themselves, or is
# disconnected at its next request. A new password, or a token that has ended, counts from then on; the
# connections of a deleted user are closed at once.
# unit: minutes | default: 0 (never) | 0 to 525600
login_lifetime_minutes: 0

# How long a stop waits while partitions would lose their quorum without this one, because another
# one is away. It goes on at once when that one is back, when it is asked to stop a second time, and
# when the whole system shuts down.
# unit: milliseconds | default: 60000 | 0 to 600000
stop_wait_ms: 60000

# Size of one file of the write-ahead log. The files are zeroed once and used again and again.
# Files that exist do not shrink when it is lowered.
# unit: bytes, KiB, MiB, GiB | default: 64MiB | 1MiB to 1GiB
wal_file_bytes: 64MiB

# How many of them there may be; a further one is made only when all others are in use.
# default: 16 | 2 to 1024
wal_files: 4

# Recent batches kept in memory, so that consumers who keep up never touch the disk.
# When batches that wait for a majority fill it, writes with acks=0 or acks=1 wait for that, too.
# unit: bytes, KiB, MiB, GiB | default: 64MiB | 1MiB to 64GiB
tail_cache_bytes: 64MiB

# Size at which a partition begins new files. Retention and compaction go by a topic's segment.bytes.
# unit: bytes, KiB, MiB, GiB | default: 1GiB | 1MiB to 1GiB
segment_bytes: 1GiB

# With less free room on the disk than this, the daemon warns.
# unit: percent | default: 5 | 0 to 50
disk_low_percent: 5

# With less than this, clients' records are refused until there is room again; everything else goes
# on, and partitions are led where there is room.
# unit: percent | default: 2 | 0 to 50, and not above disk_low_percent
disk_full_percent: 2

# A file that only holds room, given up piece by piece when the disk is full, so that the daemon goes
# on, starts and deletes. It is made, and made again, while there is enough room, and never takes
# more than a fiftieth of the disk.
# unit: bytes, KiB, MiB, GiB | default: 64MiB | 0 to 16GiB
disk_reserve_bytes: 64MiB

# Old entries that this broker sends to replicas which lag far behind, all together, so that they
# slow nobody else down. A partition that has no majority without such a replica is not held up,
# unless that replica needs records that compaction has left.
# unit: bytes, KiB, MiB, GiB | default: 64MiB | 1MiB to 16GiB
catch_up_bytes_per_second: 64MiB

# How much of that may wait for one broker to take it.
# unit: bytes, KiB, MiB, GiB | default: 16MiB | 1MiB to 1GiB
catch_up_queue_bytes: 16MiB

# All that partitions have on disk is read once in this time and held against its checksums, so that
# damage is found while another broker can still give back what is damaged. It steps back for
# everybody else; `martlet log scrub` does it at once.
# unit: hours | default: 168 | 0 (never) to 8760
scrub_period_hours: 168

# The least important lines that are logged; a reload applies it.
# default: info | trace, debug, info, notice, warning, error, critical
log_level: info
