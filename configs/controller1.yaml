# controllerd, the only controller of a cluster on this machine.
# Every key that exists stands here with its unit, its default and its limits.
# Check a changed file with: controllerd --config FILE --check-config

# The controller's number; one of those in the list below.
# required | 1 to 2147483647
controller_id: 1

# Where the metadata log lives; a relative path begins where controllerd was started, and the option
# --data-directory wins over this key.
# default: /var/lib/martlet/controller
data_directory: data/controller1

# Where controllerd listens.
listeners:
  # Brokers and other controllers; loopback only without peer_tls (or insecure_peers).
  # default: 127.0.0.1:9190
  peer: 127.0.0.1:9190
  # /metrics and /health. default: 127.0.0.1:9645
  http: 127.0.0.1:9645

# What others are told to connect to; needed when the listener is 0.0.0.0 or [::].
advertised:
  # Peers know this daemon by it. If it holds an IP address, and else if listeners.peer does, the daemon
  # calls them from there, where they are reached by the same kind of address (IPv4 or IPv6); a name has
  # to stand for all addresses from which it may call.
  # default: listeners.peer
  peer: 127.0.0.1:9190

# The certificate for http_tls. Each is a file in PEM form, or credential:NAME for a credential of the
# systemd unit. A reload (systemctl reload, or SIGHUP) takes new files for new connections; files that are
# wrong change nothing, and are named in the journal.
tls:
  # The certificate, and those between it and its authority. default: /etc/martlet/tls/server.crt
  certificate: /etc/martlet/tls/server.crt
  # Its private key, without a password. default: /etc/martlet/tls/server.key
  key: /etc/martlet/tls/server.key
  # The authorities whose client certificates are believed, for http_tls: mutual.
  # default: /etc/martlet/tls/client-ca.crt
  client_ca: /etc/martlet/tls/client-ca.crt
  # Client certificates that are refused: a file with one serial number in hexadecimal digits per line.
  # default: none
  # revoked: /etc/martlet/tls/revoked

# /metrics and /health are served with TLS. With mutual, only to those who show a certificate of
# tls.client_ca: the metrics hold the names of topics and groups.
# default: false | false, true, mutual
http_tls: false

# Other machines may reach listeners.http although http_tls is not mutual. Without this, --check-config
# refuses such an address; a daemon starts with it, and warns.
# default: false
insecure_http: false

# All controllers of the cluster, this one too, one entry ID@HOST:PORT each. A new cluster begins with
# them; later, martlet cluster add-controller says who belongs to it, and the list is where to look.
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
# unit: milliseconds | default: 10000 | 10 to 300000
inter_broker_connect_timeout_ms: 10000

# Time for a whole call to a peer, from connecting to the answer.
# unit: milliseconds | default: 30000 | 10 to 600000
inter_broker_deadline_ms: 30000

# A broker that is silent this long is offline. Brokers send a heartbeat each second, so less than
# 1500 counts as 1500.
# unit: milliseconds | default: 3000 | 500 to 600000
broker_silence_ms: 3000

# A broker that starts without one of its data_directories has lost a disk, or has it back soon. Its
# partitions there are filled again from their other copies, on the broker's other disks, after this
# time. What has no other copies waits for the disk.
# unit: milliseconds | default: 600000 | 0 to 86400000
missing_directory_wait_ms: 600000

# The cluster uses the features of a newer release as soon as every daemon knows them; an older
# release cannot be installed again after that. With false, it waits for martlet cluster upgrade. What
# the leader of the controllers has in its settings counts.
# default: true
auto_upgrade_features: true

# How many partitions, or copies of them, a broker may hold. What would place more on one is refused:
# new topics, more partitions, moves. Topics of Martlet itself are not. Topics that get more copies
# when a third broker joins leave a tenth of this free for new ones.
# default: 4000 | 1 to 200000
partitions_per_broker_max: 4000

# For how long the controllers know who changed topics, settings, quotas, users and rights; martlet audit
# compares the journals with it.
# unit: days | default: 90 | 0 to 3650
change_history_days: 90

# The room for these changes, in memory and in each snapshot; 4MiB hold about 15,000. When it is full, the
# user who has the most changes there loses the oldest ones before their time, and martlet audit says so.
# unit: bytes | default: 4MiB | 64KiB to 64MiB
change_history_bytes: 4MiB

# How long a stop waits while controllers would lose their quorum without this one, because another
# one is away. It goes on at once when that one is back, when it is asked to stop a second time, and
# when the whole system shuts down.
# unit: milliseconds | default: 60000 | 0 to 600000
stop_wait_ms: 60000

# Size of one file of the write-ahead log. The files are zeroed once and used again and again.
# Files that exist do not shrink when it is lowered.
# unit: bytes, KiB, MiB, GiB | default: 8MiB | 1MiB to 1GiB
wal_file_bytes: 8MiB

# How many of them there are.
# default: 2 | 2 to 1024
wal_files: 2

# Recent metadata commands kept in memory.
# unit: bytes, KiB, MiB, GiB | default: 8MiB | 1MiB to 64GiB
tail_cache_bytes: 8MiB

# Size at which the metadata log begins a new segment.
# unit: bytes, KiB, MiB, GiB | default: 64MiB | 1MiB to 1GiB
segment_bytes: 64MiB

# With less free room on the disk than this, the daemon warns.
# unit: percent | default: 5 | 0 to 50
disk_low_percent: 5

# With less than this, the daemon says that the disk is full; it goes on all the same.
# unit: percent | default: 2 | 0 to 50, and not above disk_low_percent
disk_full_percent: 2

# A file that only holds room, given up piece by piece when the disk is full, so that the daemon goes
# on, starts and deletes. It is made, and made again, while there is enough room, and never takes
# more than a fiftieth of the disk.
# unit: bytes, KiB, MiB, GiB | default: 64MiB | 0 to 16GiB
disk_reserve_bytes: 64MiB

# The least important lines that are logged; a reload applies it.
# default: info | trace, debug, info, notice, warning, error, critical
log_level: info
