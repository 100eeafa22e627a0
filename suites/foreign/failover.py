"""PostgreSQL under Patroni, on Quorate, under faults: never two primaries, no confirmed row lost."""

import collections
import glob
import itertools
import json
import os
import random
import sys
import threading
import time

import psutil
import psycopg2

from members import HOST, PORTS, background, kill, spawn, until

OUTAGE_S = 15
# The shortest times that Patroni allows for a lease.
RULES = {"ttl": 20, "loop_wait": 2, "retry_timeout": 7, "synchronous_mode": True, "synchronous_mode_strict": True}


class Database:
    def __init__(self, name, store):
        self.name, self.port, self.sessions = name, next(PORTS), threading.local()
        address, api = f"{HOST}:{self.port}", f"{HOST}:{next(PORTS)}"
        login = {"cacert": "ca.crt", "username": "root", "password": store.password} if store.secure else {}
        settings = {
            "scope": "pg",
            "name": name,
            "restapi": {"listen": api, "connect_address": api},
            "etcd3": {"hosts": store.endpoints, "protocol": store.scheme, **login},
            "bootstrap": {"dcs": RULES, "initdb": ["data-checksums"]},
            "watchdog": {"mode": "off"},
            "postgresql": {
                "listen": address,
                "connect_address": address,
                "data_dir": os.path.abspath(name),
                "pgpass": os.path.abspath(f"{name}.pgpass"),
                "bin_dir": max(glob.glob("/usr/lib/postgresql/*/bin")),
                "use_pg_rewind": True,
                "remove_data_directory_on_rewind_failure": True,
                "authentication": {"superuser": {"username": "postgres"}, "replication": {"username": "copier"}},
                "pg_hba": [f"host {what} all 127.0.0.0/8 trust" for what in ("all", "replication")],
                "parameters": {"unix_socket_directories": "", "dynamic_shared_memory_type": "mmap"},
            },
        }
        with open(f"{name}.yaml", "w") as file:
            json.dump(settings, file)
        self.start()

    def start(self):
        self.patroni = spawn(self.name, [sys.executable, "-m", "patroni", f"{self.name}.yaml"])

    def kill(self):
        with open(f"{self.name}/postmaster.pid") as file:
            postmaster = psutil.Process(int(file.readline()))
        kill([self.patroni, postmaster, *postmaster.children()])

    def ask(self, statement):
        """The first column of the answer; None if there is any doubt."""
        try:
            if not getattr(self.sessions, "own", None) or self.sessions.own.closed:
                self.sessions.own = psycopg2.connect(host=HOST, port=self.port, user="postgres", connect_timeout=2)
                self.sessions.own.autocommit = True
            cursor = self.sessions.own.cursor()
            cursor.connection.notices.clear()
            cursor.execute(statement)
            # A commit that has given up waiting for its standby succeeds with a warning.
            return None if cursor.connection.notices else [row[0] for row in cursor]
        except psycopg2.Error:
            return None

    def is_primary(self):
        return self.ask("select pg_is_in_recovery()") == [False]


class Trial:
    def __init__(self, store):
        self.store, self.databases = store, [Database(f"pg{n}", store) for n in range(3)]
        self.rows, self.confirmed, self.splits, self.looks = itertools.count(), [], [], 0
        self.settled().ask("create table written (id int primary key); select 1")
        background(self.look_for_two_primaries)
        for database in self.databases:
            background(self.write, database)

    def write(self, database):
        while True:
            if database.is_primary():
                self.confirmed.extend(database.ask(f"insert into written values ({next(self.rows)}) returning id") or [])
            time.sleep(0.2)

    def look_for_two_primaries(self):
        while True:
            primaries = [it for it in self.databases if it.is_primary()]
            # Asked before and after the second, the first was a primary at the same time.
            if len(primaries) > 1 and primaries[0].is_primary():
                self.splits.append([it.name for it in primaries])
            self.looks += 1
            time.sleep(0.2)

    def settled(self):
        """The primary, once both others follow it and the store knows which may succeed it."""

        def is_followed(database):
            return sorted(database.ask("select sync_state from pg_stat_replication") or []) == ["async", "sync"]

        def primary():
            found = next(filter(is_followed, self.databases), None)
            if found and self.key("leader").get("value") == found.name:
                return json.loads(self.key("sync").get("value", "{}")).get("sync_standby") and found

        return until("a primary with two standbys", primary)

    def key(self, name):
        return next(iter(self.store.ask("get", f"/service/pg/{name}", "--prefix")["kvs"]), {})

    def check(self):
        before = len(self.confirmed)
        # Longer than a round of Patroni, so that it has acted on the fault.
        until("more rows", lambda: len(self.confirmed) > before + 15)
        owed = set(self.confirmed)
        lost = owed - set(until("all rows", lambda: self.settled().ask("select id from written")))
        assert not lost, f"confirmed rows are lost: {sorted(lost)}"
        assert not self.splits, f"two primaries: {self.splits[0]}"

    def primary_killed(self):
        primary = self.settled()
        primary.kill()
        until("a successor", lambda: any(it.is_primary() for it in self.databases))
        primary.start()

    def leader_killed(self):
        leader = self.store.leader()
        kill([leader.process])
        self.store.leader()
        self.store.start(leader)

    def leader_stopped(self):
        leader = self.store.leader()
        leader.process.suspend()
        time.sleep(OUTAGE_S)
        leader.process.resume()

    def leader_partitioned(self):
        leader = self.store.leader()
        leader.connected.clear()
        time.sleep(OUTAGE_S)
        assert self.store.leader() is not leader, "the partition had no effect"
        leader.connected.set()

    def lease_revoked(self):
        self.store.ask("lease", "revoke", until("a leader key", lambda: self.key("leader"))["lease"])


def run(store, count, seed):
    trial = Trial(store)
    kinds = [trial.primary_killed, trial.leader_killed, trial.leader_stopped, trial.leader_partitioned, trial.lease_revoked]
    faults, failovers = list(itertools.islice(itertools.cycle(kinds), count)), collections.Counter()
    random.Random(seed).shuffle(faults)
    for number, fault in enumerate(faults, 1):
        print(f"patroni over {store.scheme}: fault {number}, {fault.__name__}", flush=True)
        before = trial.settled()
        fault()
        trial.check()
        failovers[fault.__name__] += trial.settled() is not before
    store.ask("hashkv")
    print(
        f"patroni over {store.scheme}: {count} faults; {len(trial.confirmed)} rows confirmed, none lost; "
        f"never two primaries in {trial.looks} looks; failovers: {dict(failovers)}"
    )
