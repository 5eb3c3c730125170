"""Configurations with a single way of finding members, for the town."""

ONLY_DHT = {"enable_pkarr": False, "relay": {"urls": []}}
TRACKER = ONLY_DHT | {"rendezvous": {"schemes": ["tracker"]}}
ONLY_PKARR = {"enable_dht": False, "rendezvous": {"pkarr": True}}


async def short_ticket(laptop):
    return (await laptop.call("node.ticket", kind="address"))["ticket"]
