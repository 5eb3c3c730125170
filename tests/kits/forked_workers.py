"""A pytest plugin that collects once, and then forks workers which take one file after another. Linux only.

Each worker of pytest-xdist would import and collect all tests again.
"""

import atexit
import multiprocessing
from multiprocessing.connection import wait

import pytest
from _pytest.runner import runtestprotocol

from guards import produced


class ForkedWorkers:
    def __init__(self, count):
        self._count, self._context = count, multiprocessing.get_context("fork")
        self._taken = self._context.Value("i", 0)  # files
        self._line = None  # from a worker to the main process

    @pytest.hookimpl(tryfirst=True)
    def pytest_runtestloop(self, session):
        if session.testsfailed or session.config.option.collectonly:
            return None
        files, workers = {}, {}
        for item in session.items:
            files.setdefault(item.path, []).append(item)
        try:
            for _ in range(self._count):
                ours, self._line = self._context.Pipe(duplex=False)
                folder = session.config._tmp_path_factory.mktemp("worker-")
                worker = self._context.Process(target=self._work, args=(session, [*files.values()], folder))
                with self._line:
                    worker.start()
                workers[ours] = worker
            self._report(session, dict(workers))
        finally:
            for worker in workers.values():
                worker.join(10)  # After Ctrl-C it tears its fixtures down.
                worker.kill()
        return True

    @staticmethod
    def _report(session, workers):
        config, running = session.config, {}
        while workers:
            for line in wait(workers):
                try:
                    message = line.recv()
                except EOFError:
                    (worker := workers.pop(line)).join()
                    if worker.exitcode or line in running:
                        place = running.get(line, "no test")
                        session.shouldfail = f"a worker has ended with code {worker.exitcode} in {place}"
                    continue
                if isinstance(message, str):
                    running[line] = message
                    continue
                for data in message:
                    report = config.hook.pytest_report_from_serializable(config=config, data=data)
                    config.hook.pytest_runtest_logreport(report=report)
                config.hook.pytest_runtest_logfinish(nodeid=running.pop(line), location=report.location)
        if session.shouldfail:
            raise session.Failed(session.shouldfail)

    def _work(self, session, files, folder):
        config = session.config
        atexit._clear()
        config._tmp_path_factory._basetemp = folder
        # The workers would otherwise share the files that hold the captured output.
        capture = config.pluginmanager.get_plugin("capturemanager")
        capture.stop_global_capturing()
        capture.start_global_capturing()
        capture.suspend_global_capture()
        try:
            while (number := self._take()) < len(files):
                # With the session as the next item, only its own fixtures outlast the file.
                for item, following in zip(files[number], [*files[number][1:], session], strict=True):
                    config.hook.pytest_runtest_protocol(item=item, nextitem=following)
        finally:
            session._setupstate.teardown_exact(None)
            atexit._run_exitfuncs()
        if shared := config.getoption("produced", None):
            produced.save(shared)

    def _take(self):
        with self._taken.get_lock():
            self._taken.value += 1
            return self._taken.value - 1

    @pytest.hookimpl(tryfirst=True)
    def pytest_runtest_protocol(self, item, nextitem):
        self._line.send(item.nodeid)
        reports, config = runtestprotocol(item, log=False, nextitem=nextitem), item.config
        self._line.send(
            [config.hook.pytest_report_to_serializable(config=config, report=one) for one in reports]
        )
        return True


def pytest_addoption(parser):
    parser.addoption("--forks", type=int, default=0, help="run the files in so many forked workers")


def pytest_configure(config):
    if config.option.forks:
        config.pluginmanager.register(ForkedWorkers(config.option.forks))
