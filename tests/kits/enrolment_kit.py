"""A keeper with `--enrol` in the town, and apps that name it."""

from asyncio import sleep

from kukuri_sidecar.assembly.servers.enrolled_table import EnrolledTable
from sim.town.host import NO_SERVERS, Host
from sim.town.keeper import serve

FIXED_PORT = {"net": {"bind_v4": "0.0.0.0:4433"}}


async def open_keeper(town, config=NO_SERVERS, **options):
    return await serve(town.laptop(config | FIXED_PORT, router="none"), **{"enrol": True} | options)


async def app(town, *keepers, config=NO_SERVERS, router="none"):
    host = Host(town.laptop(config | {"keepers": [one.address for one in keepers]}, router=router))
    await host.laptop.start()
    host.info = await host.call("node.info")
    return host


def saved(served):
    return {one.group_id.hex() for one in EnrolledTable(served.laptop._profile).read("kept")}


async def keepers_of(host, topic):
    return (await host.call("group.members", topic_id=topic))["keepers"]


async def gets(host, topic, served, within_s=20):
    for _ in range(within_s):
        await sleep(1)
        if served.endpoint_id in host.laptop.neighbors(topic) and topic in saved(served):
            break
    assert (await keepers_of(host, topic), topic in saved(served)) == ([served.endpoint_id], True)
    assert served.endpoint_id in host.laptop.neighbors(topic)
    return topic


async def findings(host, topic):
    found = await host.call("topic.diagnose", topic_id=topic, timeout_ms=2_000)
    return [one["code"] for one in found["findings"] if one["code"].startswith("keeper")]
