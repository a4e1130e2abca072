"""The console's page in a real browser: that it works, and what it costs."""

import json
import os
import pathlib
import time
import urllib.parse
import urllib.request

from chromium import ENTER, LEFT, Chromium
from cluster import BROKERS, HTTP, QUIET, Cluster, median, until
from confluent_kafka import Consumer, Producer, TopicPartition
from confluent_kafka import admin as kafka

SCRIPT = "<img src=x onerror=window.hacked=1><script>window.hacked=1</script>"
GROUP = f"{SCRIPT}/../?&#\u202edrowssap"
LONG_TOPIC = "w" * 249
SMALL = {"offsets_topic_partitions": 3, "transaction_topic_partitions": 3}


def page(name="", broker="broker1", /, **parameters):
    return f"http://127.0.0.1:{HTTP[broker]}/#/{name}?{urllib.parse.urlencode(parameters)}"


def write(cluster, topic, *records):
    producer = Producer(cluster.client, logger=QUIET)
    for record in records:
        producer.produce(topic, **record)
    until(f"{topic} is written", lambda: producer.flush(1) == 0)


def add_login_listeners(cluster):
    for number, name in enumerate(BROKERS):
        listener = f"  login:\n    address: 127.0.0.1:{29292 + number}\n    sasl: [SCRAM-SHA-512]"
        cluster.change("^# client_listeners:", f"client_listeners:\n{listener}", name)


def browser(binaries, home, promise, partitions):
    """Every page in Chromium: hostile names, a phone, a login, killed brokers, many partitions."""
    with Cluster(binaries, home, **SMALL) as cluster, Chromium() as chromium:
        cluster.change("^  produce: false", "  produce: true", "broker1", "broker2")
        # Visitors of broker 2 log in.
        cluster.change("^  listener: auto", "  listener: client", "broker1", "broker3")
        add_login_listeners(cluster)
        cluster.start()
        chromium.open(page(), "All is well", "No topics to show yet")
        cluster.create("orders", 3)
        cluster.create(LONG_TOPIC)
        messages(cluster, chromium, promise)
        transactions(cluster, chromium, promise)
        created_again(cluster, chromium, promise)
        burst(cluster, chromium, promise)
        long_list(cluster, chromium, promise)
        double_click(cluster, chromium, promise)
        left_out(cluster, chromium, promise)
        hostile(cluster, chromium, promise)
        login(cluster, chromium, promise)
        unheard_logout(cluster, chromium, promise)
        ended_session(cluster, chromium, promise)
        kills(cluster, chromium, promise)
        leaderless(cluster, chromium, promise)
        many(cluster, chromium, promise, partitions)
        errors = chromium.errors()
        promise("no script fails, and the policy refuses nothing", errors or "none", not errors)
    with Cluster(binaries, home / "rights", **SMALL) as cluster, Chromium() as chromium:
        few_rights(cluster, chromium, promise)


def messages(cluster, chromium, promise):
    records = [{"value": json.dumps({"n": n, "id": 2**63 - 1}), "partition": n % 3} for n in range(120)]
    write(cluster, "orders", *({**r, "timestamp": 10**12 + n} for n, r in enumerate(records)))
    chromium.shows("orders")
    chromium.press("orders")
    chromium.shows("The log of each partition")
    chromium.press("Messages")
    chromium.shows("50 messages", '"n": 119')
    write(cluster, "orders", {"value": "fresh from a client"})
    seconds = chromium.shows("fresh from a client")
    promise("a new message shows by itself", f"after {seconds:.1f} s", True)
    chromium.press("Older messages")
    chromium.shows("101 messages")
    chromium.press("Write a message")
    chromium.type("[name=value]", "typed by hand")
    chromium.type("[name=key]", "my key" + ENTER)
    chromium.shows("Written to partition", "102 messages")
    chromium.type("[name=search]", '"N": 7,' + ENTER)
    chromium.shows("1 message found among 122")
    chromium.type(".messages summary", ENTER)
    chromium.shows('{\n  "n": 7,\n  "id": 9223372036854775807\n}')
    chromium.press("Bytes")
    chromium.shows("7b 22 6e 22")
    chromium.devtools("Browser.setDownloadBehavior", behavior="allow", downloadPath=str(cluster.home))
    chromium.press("Download")
    file = cluster.home / "orders-1-2.value"
    until("the download is there", lambda: file.exists() and file.stat().st_size)
    is_same = file.read_text() == records[7]["value"]
    promise("messages are leafed through, written, found, downloaded", file.name, is_same)


def transactions(cluster, chromium, promise):
    producer = Producer({**cluster.client, "transactional.id": "shop"}, logger=QUIET)
    producer.init_transactions(60)
    chromium.open(page("messages", topic="orders"), "50 messages")
    for outcome, end in [("aborted", producer.abort_transaction), ("committed", producer.commit_transaction)]:
        producer.begin_transaction()
        producer.produce("orders", f"to be {outcome}")
        until("it is written", lambda: producer.flush(1) == 0)
        chromium.shows(f"open to be {outcome}")
        end(60)
        seconds = chromium.shows(f"{outcome} to be {outcome}")
    promise("an open transaction shows, and then how it has ended", f"after {seconds:.1f} s", True)


def created_again(cluster, chromium, promise):
    cluster.create("again")
    write(cluster, "again", {"value": "former", "timestamp": 1})
    chromium.open(page("messages", topic="again"), "former")
    chromium.press("Pause")
    chromium.shows("The page is paused. This is how it was at")
    cluster.must("topic", "delete", "again", "--yes", *cluster.options)
    cluster.create("again")
    write(cluster, "again", *({"value": f"later {n}", "timestamp": 1} for n in range(2)))
    chromium.press("Go on")
    chromium.shows("later 1")
    text = chromium.text()
    is_new = "later 0" in text and "former" not in text
    promise("a topic that is created again shows only its own messages", "2 messages", is_new)
    cluster.must("topic", "delete", "again", "--yes", *cluster.options)


def burst(cluster, chromium, promise):
    cluster.create("burst", 2)
    write(cluster, "burst", {"value": "quiet", "partition": 1})
    chromium.open(page("messages", topic="burst"), "quiet")
    chromium.press("Pause")
    write(cluster, "burst", *({"value": f"loud {n}", "partition": 0} for n in range(70)))
    chromium.press("Go on")
    chromium.shows("loud 69")
    chromium.press("Older messages")
    chromium.shows("loud 0")
    is_whole = "71 messages" in chromium.text()
    promise("after a burst in one partition, older pages have the others, too", is_whole, is_whole)
    cluster.must("topic", "delete", "burst", "--yes", *cluster.options)


def long_list(cluster, chromium, promise):
    cluster.create("long", 2)
    chromium.open(page("messages", topic="long"), "0 messages")
    for start in range(0, 528, 48):
        write(cluster, "long", *({"value": f"<{n}>", "partition": n % 2} for n in range(start, start + 48)))
        chromium.shows(f"<{start + 46}>", f"<{start + 47}>")
    chromium.shows("500 messages", "Older messages")
    chromium.press("Older messages")
    chromium.shows("<0>", "<1>")
    text = chromium.text()
    wrong = [n for n in range(400) if text.count(f"<{n}>") != 1]
    promise("what a live list has pushed out is on its next page", wrong or "each once", not wrong)
    cluster.must("topic", "delete", "long", "--yes", *cluster.options)


def double_click(cluster, chromium, promise):
    chromium.open(page("messages", topic="orders", search="only once"), "0 messages found")
    chromium.press("Write a message")
    chromium.type("[name=value]", "only once")
    button = "document.querySelector('button.primary')"
    for count in (1, 2):
        click = f"new MouseEvent('click', {{detail: {count}, cancelable: true}})"
        is_busy = chromium.value(f"({button}.dispatchEvent({click}), {button}.disabled)")
        chromium.shows("Written to partition")
    promise("a double click writes one message", "two" if is_busy else "one", not is_busy)


def left_out(cluster, chromium, promise):
    settings = {"compression.type": "zstd", "message.max.bytes": 32 << 20}
    producer = Producer({**cluster.client, **settings}, logger=QUIET)
    producer.produce("orders", "needle" * (3 << 20))
    until("it is written", lambda: producer.flush(1) == 0)
    chromium.open(page("messages", topic="orders", search="needle"), "too large")
    write(cluster, "orders", {"value": "a small needle"})
    chromium.shows("a small needle")
    promise("a search goes on saying what it has left out", "18 MiB", "too large" in chromium.text())


def hostile(cluster, chromium, promise):
    values = [
        SCRIPT, json.dumps({SCRIPT: SCRIPT}), "x" * 900_000, os.urandom(900_000), None, "",
        "שלום \u202egnp.exe", "z" + "\u0301" * 900, "[" * 1000 + "]" * 1000,
    ]
    headers = [("bytes", bytes(range(100)))] + [(SCRIPT, SCRIPT)] * 499
    write(cluster, LONG_TOPIC, *({"value": v, "key": GROUP, "headers": headers} for v in values))
    settings = {"group.id": GROUP, "client.id": SCRIPT, "enable.auto.commit": False}
    consumer = Consumer({**cluster.client, **settings}, logger=QUIET)
    consumer.subscribe([LONG_TOPIC])
    until("the consumer has a partition", lambda: [consumer.poll(0.1), consumer.assignment()][1])
    consumer.commit(offsets=[TopicPartition(LONG_TOPIC, 0, 2)], asynchronous=False)
    shown = GROUP.replace("\u202e", "‹U+202E›")
    flaws = []
    pages = [
        (page(), "Brokers and controllers", "Leads"),
        (page("topics"), "3 replicas", LONG_TOPIC),
        (page("topic", name=LONG_TOPIC), "The log of each partition", shown),
        (page("settings", name=LONG_TOPIC), "retention.ms"),
        (page("messages", topic=LONG_TOPIC), "9 messages", "‹U+202E›gnp.exe", SCRIPT),
        (page("groups"), "Members", shown),
        (page("group", name=GROUP), "Who holds what", shown, "lag 7"),
        (page("timeline"), "Leaders", "A topic was created"),
        (page("topic", name=SCRIPT), SCRIPT),
    ]
    for address, *texts in pages:
        chromium.screen(1280, 900)
        chromium.open(address, *texts)
        chromium.value("document.querySelectorAll('details').forEach((one) => one.open = true)")
        if "messages" in address:
            chromium.shows("the first 20 of 500", "a tombstone", "61 62 63")
            chromium.press("Show more")
            chromium.shows("the first 256 KiB of")
        flaws += [f"{address[-30:]}: a {role} has no name" for role in chromium.nameless()]
        if chromium.value("window.hacked || document.querySelector('main img, main script')"):
            flaws.append(f"{address[-30:]}: a text became HTML")
        for width in (1280, 360):
            chromium.screen(width, 800, "dark")
            if chromium.value("document.documentElement.scrollWidth > innerWidth"):
                flaws.append(f"{address[:40]} is wider than {width} pixels")
    consumer.close()
    promise(
        "every page shows hostile texts as texts, fits a phone, and names its controls",
        flaws or f"{len(pages)} pages",
        not flaws,
    )
    chromium.screen(1280, 900)
    chromium.open(page(), "All is well")
    chromium.type(".plot", LEFT)
    chromium.shows("written ")
    chromium.press("Dark")
    colour = chromium.value("getComputedStyle(document.body).backgroundColor")
    tip = chromium.value("document.querySelector('.plot').ariaLabel")
    promise("charts are read by keyboard, and it can be dark", f"{tip}; {colour}", colour == "rgb(16, 18, 24)")


def set_password(cluster):
    kind = kafka.ScramCredentialInfo(kafka.ScramMechanism.SCRAM_SHA_512, 4096)
    admin = kafka.AdminClient(cluster.client, logger=QUIET)
    admin.alter_user_scram_credentials([kafka.UserScramCredentialUpsertion("ann", kind, b"secret")])["ann"].result()


def log_in(chromium, address, *texts):
    chromium.open(address, "Password")
    chromium.type("[name=user]", "ann")
    chromium.type("[name=password]", "secret" + ENTER)
    chromium.shows("ann at broker 2", *texts)


def login(cluster, chromium, promise):
    set_password(cluster)
    chromium.open(page("topics", "broker2"), "Log in")
    chromium.type("[name=user]", "ann")
    chromium.type("[name=password]", "secre" + ENTER)
    chromium.shows("The name or password is wrong")
    chromium.type("[name=password]", "t" + ENTER)
    chromium.shows("ann at broker 2", "orders")
    chromium.call("/refresh")
    chromium.shows("orders")
    chromium.press("Log out")
    chromium.shows("Password")
    promise("a visitor logs in and out", "ann", "orders" not in chromium.text())


def unheard_logout(cluster, chromium, promise):
    log_in(chromium, page("groups", "broker2"))
    chromium.devtools("Network.enable")
    chromium.devtools("Network.setBlockedURLs", urls=["*/api/*"])
    chromium.press("Log out")
    until("the page is left", lambda: "Groups" not in chromium.value("document.querySelector('main').innerText"))
    chromium.devtools("Network.setBlockedURLs", urls=[])
    chromium.call("/refresh")
    chromium.shows("broker 2")
    is_out = "Password" in chromium.text()
    promise("a logout counts even if the broker is not reached", is_out, is_out)


def ended_session(cluster, chromium, promise):
    # This list asks the broker nothing more, so only the write finds that the session has ended.
    cluster.create("ended")
    log_in(chromium, page("messages", "broker2", topic="ended", start="oldest"), "0 messages")
    token = chromium.value("sessionStorage.token")
    headers = {"authorization": f"Bearer {token}"}
    address = f"http://127.0.0.1:{HTTP['broker2']}/api/v1/session"
    urllib.request.urlopen(urllib.request.Request(address, headers=headers, method="DELETE")).close()
    chromium.press("Write a message")
    chromium.type("[name=key]", "too late" + ENTER)
    seconds = chromium.shows("Password")
    promise("a write after the end of a session leads to the login", f"after {seconds:.1f} s", True)
    cluster.must("topic", "delete", "ended", "--yes", *cluster.options)


def few_rights(cluster, chromium, promise):
    cluster.change("^authorization: .*", "authorization: true", *BROKERS)
    cluster.change("^super_users: .*", 'super_users: ["User:ANONYMOUS"]', *BROKERS)
    add_login_listeners(cluster)
    cluster.start()
    cluster.create("orders")
    write(cluster, "orders", {"value": "not to be read"})
    set_password(cluster)
    cluster.must("acl", "allow", "ann", "--operation", "write", "--on", "topic:orders", *cluster.options)
    log_in(chromium, page("messages", "broker2", topic="orders"), "Write a message")
    chromium.press("Write a message")
    chromium.type("[name=key]", "only written" + ENTER)
    chromium.shows("Written to partition 0")
    promise("who may write but not read can write", "1 message", True)
    chromium.open(page("", "broker2"), "You see a part of the cluster")
    alarms = [text for text in ("No leading controller", "Nothing measured") if text in chromium.text()]
    promise("what a visitor may not see is not called missing", alarms or "no alarm", not alarms)


def kills(cluster, chromium, promise):
    chromium.open(page(), "All is well")
    cluster.kill("broker3")
    seconds = chromium.shows("needs a look", "Broker 3 (", "systemctl start brokerd", "out of reach")
    promise("a killed broker shows, with what to do", f"after {seconds:.1f} s", seconds < 30)
    chromium.devtools("Emulation.setScriptExecutionDisabled", value=True)
    chromium.open(f"http://localhost:{HTTP['broker1']}/", "The cluster is degraded", "Broker 3 (")
    chromium.devtools("Emulation.setScriptExecutionDisabled", value=False)
    promise("and without JavaScript", chromium.text().split("\n")[1], True)
    cluster.start("broker3")
    chromium.open(page("timeline"), "roker 3")
    chromium.open(page(), "All is well")
    cluster.kill("broker1")
    chromium.shows("Broker 1 does not answer. This is how it was at")
    cluster.start("broker1")
    seconds = until("it goes on", lambda: "does not answer." not in chromium.text(), pause=0.2)[1]
    chromium.shows("All is well")
    promise("the page outlives its own broker", f"back {seconds:.1f} s after that one", True)


def leaderless(cluster, chromium, promise):
    cluster.kill("broker2", "broker3")
    until("nobody leads", lambda: not json.loads(
        cluster.get("broker1", "/api/v1/messages?topic=orders", 30))["messages"], pause=1)
    chromium.open(page("messages", topic="orders"), "No leader answers", "No messages")
    is_honest = "No messages could be read" in chromium.text()
    promise("a topic without leaders is not called empty", is_honest, is_honest)
    cluster.start("broker2", "broker3")
    chromium.open(page(), "All is well")


def many(cluster, chromium, promise, partitions):
    # The overview is open meanwhile, and so sees partitions that have no leader yet.
    chromium.open(page(), "All is well")
    cluster.create("many", partitions, copies=1)
    late = chromium.shows("All is well", "3 topics on")
    promise(f"the overview follows {partitions:,} new partitions", f"after {late:.1f} s", late < 8)
    chromium.open(page("messages", topic="many"), "0 messages")
    write(cluster, "many", {"value": "far behind", "partition": partitions - 1})
    late = chromium.shows("far behind")
    promise("a live list sees the first message of the last partition", f"after {late:.1f} s", True)
    seconds = [
        chromium.open(page("topics"), f"{partitions:,} × 1 replica"),
        chromium.open(page("messages", topic="many"), "far behind"),
        chromium.open(page(), "All is well", "Leads"),
        chromium.open(page("topic", name="many"), f"1–50 of {partitions:,}"),
    ]
    chromium.press("Last")
    seconds.append(chromium.shows(f"–{partitions:,} of {partitions:,}"))
    size = chromium.value("document.querySelectorAll('*').length")
    promise(
        f"pages stay small and quick with {partitions:,} partitions",
        f"{', '.join(f'{one:.1f}' for one in seconds)} s; {size} elements",
        max(seconds) < 2 and size < 2000,
    )


def console(binaries, home, promise, seconds, partitions):
    """The first paint of the console's page, and what a broker pays for it."""
    with Cluster(binaries, home) as cluster, Chromium() as chromium:
        cluster.start()
        cluster.create("orders", partitions)
        write(cluster, "orders", *({"value": "x" * 200} for _ in range(1000)))
        process = pathlib.Path(f"/proc/{cluster.processes['broker1'].pid}")

        def share():
            """Of a core, in percent; exact, where /proc/PID/stat counts in steps of 10 ms."""
            clock = (~cluster.processes["broker1"].pid << 3) | 2
            before = time.clock_gettime(clock)
            time.sleep(seconds)
            return (time.clock_gettime(clock) - before) / seconds * 100

        def sockets():
            return cluster.metric("broker1", 'connections{listener="client"}')

        idle, threads = share(), len(list(process.glob("task/*")))
        chromium.devtools("Network.enable")
        chromium.devtools("Network.setCacheDisabled", cacheDisabled=True)
        paint = "performance.getEntriesByName('first-contentful-paint')[0]?.startTime"
        paints, plain = [], []
        for _ in range(5):
            # What the browser needs for one line of text says how busy the machine is.
            chromium.open("about:blank")
            chromium.open(f"http://127.0.0.1:{HTTP['broker1']}/health", "healthy")
            plain.append(until("it is painted", lambda: chromium.value(paint))[0])
            chromium.open("about:blank")
            chromium.open(page(), "All is well")
            paints.append(until("it is painted", lambda: chromium.value(paint))[0])
        text = ", ".join(f"{one:.0f}" for one in paints)
        text += f" ms; /health takes {median(plain):.0f} ms"
        promise("first paint below 200 ms, nothing cached", text, median(paints) < 200)
        for name, parameters, text in [
            ("overview", {}, "All is well"),
            ("topic", {"name": "orders"}, "The log of each"),
            ("messages", {"topic": "orders"}, "50 messages"),
        ]:
            chromium.open(page(name, **parameters), text)
            cost = share() - idle
            promise(f"{name} costs below 1 % of a core", f"{cost:.2f} % above {idle:.2f} %", cost < 1)
        chromium.open("about:blank")
        waited = until("the console's connections are closed", lambda: not sockets(), 90, 1)[1]
        cost = share() - idle
        promise(
            "and nothing when nobody looks",
            f"{cost:+.2f} %; its connections were closed after {waited:.0f} s; "
            f"{len(list(process.glob('task/*')))} threads, {threads} before",
            cost < max(0.2, idle / 5),
        )
