# An example for martlet-activatord(8). As /etc/martlet/activators/compress.yaml it lets each message
# start an instance of compress@.service:  systemctl enable --now martlet-activatord@compress

# Whose messages start units.
topic: uploads
# The brokers to ask first, separated by commas.
bootstrap: 127.0.0.1:9092
# How many units run at a time on this machine.
max_concurrent: 4

# The share group. Activators of one group, on any machines, divide the messages among them.
# group: compress
# A message with a larger value is rejected.
# value_bytes_max: 16MiB
# How long a stop of the daemon waits for units before it stops them.
# stop_wait_ms: 60000
# log_level: info

# For a cluster with TLS and users. credential:NAME is a LoadCredential= of the daemon's unit.
# tls:
#   ca: credential:ca.crt
# user: compress
# password_file: credential:password
