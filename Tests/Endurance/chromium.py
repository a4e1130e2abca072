"""Debian's Chromium without a screen, steered through chromedriver (WebDriver)."""

import base64
import json
import os
import shutil
import signal
import socket
import subprocess
import urllib.error
import urllib.request

from cluster import Failure, until

ENTER, TAB, LEFT = "\ue007", "\ue004", "\ue012"


class Chromium:
    def __enter__(self):
        if not shutil.which("chromedriver"):
            raise Failure("chromedriver is missing: .ci/install --all installs it")
        with socket.create_server(("127.0.0.1", 0)) as free:
            port = free.getsockname()[1]
        self.base = f"http://127.0.0.1:{port}"
        self.driver = subprocess.Popen(
            ["chromedriver", f"--port={port}", "--silent"], start_new_session=True
        )
        try:
            until("chromedriver listens", lambda: self.listens(port))
            options = ["--headless", "--no-sandbox", "--disable-gpu", "--disable-dev-shm-usage"]
            options += ["--hide-scrollbars", "--disable-lcd-text", "--no-proxy-server"]
            wanted = {"goog:chromeOptions": {"args": options}, "goog:loggingPrefs": {"browser": "ALL"}}
            session = self.call("/session", {"capabilities": {"alwaysMatch": wanted}})
            self.base += f"/session/{session['sessionId']}"
            self.screen(1280, 900)
        except BaseException:
            self.__exit__()
            raise
        return self

    def __exit__(self, *_):
        try:
            self.call("", method="DELETE")
        except (Failure, OSError):
            pass
        os.killpg(self.driver.pid, signal.SIGKILL)
        self.driver.wait()

    @staticmethod
    def listens(port):
        with socket.socket() as probe:
            return probe.connect_ex(("127.0.0.1", port)) == 0

    def call(self, path, body=None, method="POST"):
        data = json.dumps(body or {}).encode() if method == "POST" else None
        request = urllib.request.Request(self.base + path, data, method=method)
        try:
            return json.load(urllib.request.urlopen(request, timeout=120))["value"]
        except urllib.error.HTTPError as error:
            raise Failure(f"{path} {body}: {json.load(error)['value']['message'][:300]}") from None

    def devtools(self, command, **parameters):
        return self.call("/goog/cdp/execute", {"cmd": command, "params": parameters})

    def screen(self, width, height, scheme="light", scale=1):
        """Without animations, which cost a machine without a graphics card much."""
        self.devtools(
            "Emulation.setDeviceMetricsOverride",
            width=width, height=height, deviceScaleFactor=scale, mobile=False,
        )
        features = {"prefers-color-scheme": scheme, "prefers-reduced-motion": "reduce"}
        self.devtools(
            "Emulation.setEmulatedMedia",
            features=[{"name": name, "value": value} for name, value in features.items()],
        )

    def open(self, address, *texts):
        """Goes to an address, and waits until the page shows some texts."""
        self.call("/url", {"url": address})
        return self.shows(*texts)

    def value(self, expression):
        return self.call("/execute/sync", {"script": f"return {expression}", "args": []})

    def text(self):
        return self.value("document.body.innerText")

    def shows(self, *texts, patience=60):
        """Waits until the page shows all of some texts; returns how long that took."""

        def holds():
            shown = self.text()
            return all(text in shown for text in texts)

        try:
            return until(f"the page shows {texts}", holds, patience, 0.2)[1]
        except Failure as failure:
            raise Failure(f"{failure}; it shows {self.text()[:1500]!r}; {self.errors()}") from None

    def element(self, selector):
        """By a selector of CSS, or by XPath if it begins with a slash."""
        how = "xpath" if selector.startswith("/") else "css selector"
        return "/element/" + next(iter(self.call("/element", {"using": how, "value": selector}).values()))

    def click(self, selector):
        self.call(self.element(selector) + "/click")

    def press(self, text):
        """Clicks the first button or link that has this text."""
        self.click(f"//*[self::button or self::a or self::summary][normalize-space()='{text}']")

    def type(self, selector, text):
        self.call(self.element(selector) + "/value", {"text": text})

    def errors(self):
        """What scripts have thrown and the policy has refused since the last call."""
        entries = self.call("/se/log", {"type": "browser"})
        return [e["message"] for e in entries if e["level"] == "SEVERE" and e["source"] != "network"]

    def nameless(self):
        """The roles of all controls and pictures for which a screen reader has no name."""
        roles = ("button", "link", "textbox", "searchbox", "combobox", "spinbutton", "image")
        return [
            node["role"]["value"]
            for node in self.devtools("Accessibility.getFullAXTree")["nodes"]
            if not node["ignored"] and node["role"]["value"] in roles and not node["name"]["value"]
        ]

    def picture(self):
        return base64.b64decode(self.call("/screenshot", method="GET"))
