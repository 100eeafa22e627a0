"""Three members of Quorate on loopback, with a relay before each peer port that can be cut."""

import contextlib
import itertools
import json
import os
import secrets
import socket
import ssl
import subprocess
import threading
import time
from urllib.request import urlopen

import psutil

# An address of its own for each run, so that several can share a machine.
HOST = f"127.77.{os.getpid() // 250 % 250}.{os.getpid() % 250 + 1}"
PORTS = itertools.count(17000)
PATIENCE_S = 240


def until(what, condition):
    deadline = time.monotonic() + PATIENCE_S
    while not (found := condition()):
        if time.monotonic() > deadline:
            raise TimeoutError(f"waited {PATIENCE_S} s for {what}")
        time.sleep(0.5)
    return found


def background(work, *args):
    threading.Thread(target=work, args=args, daemon=True).start()


def spawn(name, command):
    with open(f"{name}.log", "a") as log:
        return psutil.Popen(command, stdin=subprocess.DEVNULL, stdout=log, stderr=log)


def kill(processes):
    for process in processes:
        with contextlib.suppress(psutil.NoSuchProcess):
            process.kill()
    psutil.wait_procs(processes, timeout=10)


class Member:
    def __init__(self, name):
        self.name, self.process = name, None
        self.client, self.peer, self.relay = itertools.islice(PORTS, 3)
        self.connected = threading.Event()
        self.connected.set()

    def dials_from(self, address):
        with contextlib.suppress(psutil.Error):
            return self.process and any(it.laddr == address for it in self.process.net_connections())


class Cluster:
    def __init__(self, secure):
        self.secure, self.password = secure, secrets.token_hex()
        self.scheme = "https" if secure else "http"
        self.members = [Member(f"m{n}") for n in range(3)]
        self.endpoints = [f"{HOST}:{member.client}" for member in self.members]
        if secure:
            issue_certificates()
        for member in self.members:
            background(self.relay, member, socket.create_server((HOST, member.relay)))
            self.start(member)
        self.leader()
        if secure:
            self.ask("user", "add", "root", stdin=self.password)
            self.ask("user", "grant-role", "root", "root")
            self.ask("auth", "enable")

    def start(self, member):
        client = f"{self.scheme}://{HOST}:{member.client}"
        everybody = ",".join(f"{it.name}=http://{HOST}:{it.relay}" for it in self.members)
        member.process = spawn(member.name, [
            "./quorate", "node", f"--name={member.name}", f"--initial-cluster={everybody}",
            f"--listen-client-urls={client}", f"--advertise-client-urls={client}",
            f"--listen-peer-urls=http://{HOST}:{member.peer}",
            f"--initial-advertise-peer-urls=http://{HOST}:{member.relay}",
            *(["--cert-file=tls.crt", "--key-file=tls.key", "--bcrypt-cost=4"] if self.secure else []),
        ])

    def ask(self, *words, stdin=""):
        login = ["--cacert=ca.crt", f"--user=root:{self.password}"] if self.secure else []
        command = ["./quorate", *words, *login, "-ojson", "--timeout=30s", "--endpoints", ",".join(self.endpoints)]
        return json.loads(subprocess.check_output(command, input=stdin, text=True))

    def leader(self):
        trust = ssl.create_default_context(cafile="ca.crt") if self.secure else None

        def leads(member):
            url = f"{self.scheme}://{HOST}:{member.client}/status"
            with contextlib.suppress(OSError), urlopen(url, timeout=5, context=trust) as answer:
                return json.load(answer)["role"] == "leader"

        return until("a leader", lambda: next(filter(leads, self.members), None))

    def relay(self, member, listener):
        while True:
            caller, address = listener.accept()
            ends = [it for it in self.members if it is member or it.dials_from(address)]
            try:
                called = socket.create_connection((HOST, member.peer))
            except OSError:
                caller.close()
                continue
            background(forward, caller, called, ends)
            background(forward, called, caller, ends)


def forward(source, sink, ends):
    """While either end is cut off nothing arrives, and nobody is told."""
    with contextlib.suppress(OSError):
        sink.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        while data := source.recv(1 << 16):
            for member in ends:
                member.connected.wait()
            sink.sendall(data)
    with contextlib.suppress(OSError):
        sink.shutdown(socket.SHUT_RDWR)


def issue_certificates():
    new = "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes"
    for rest in [
        "-subj /CN=ca -keyout ca.key -out ca.crt -addext keyUsage=keyCertSign",
        "-subj /CN=member -keyout tls.key -out tls.crt -CA ca.crt -CAkey ca.key "
        f"-addext subjectAltName=IP:{HOST} -addext basicConstraints=CA:FALSE",
    ]:
        subprocess.run(f"{new} {rest}".split(), check=True, capture_output=True)
