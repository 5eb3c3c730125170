"""A program as written for the first release: python plain_host.py PACKAGES CONFIG COMMAND..."""

import json
import os
import sys
from base64 import b64decode, b64encode

sys.path[0] = f"{sys.argv[1]}/python"

from kukuri_client import RpcError, Sidecar  # noqa: E402 - the chosen client

topic, peer = os.environ["TOPIC"], os.environ["PEER"]

sidecar = Sidecar(sys.argv[3:])
events = sidecar.subscribe(types=["topic.*"])
sidecar.call("initialize", api_version=1, ephemeral=True, config=json.loads(sys.argv[2]))
try:
    refusal = sidecar.call("topic.leave", topic_id=topic)
except RpcError as error:
    refusal = error.kind
sidecar.call("topic.join", topic_id=topic, mode="signed", bootstrap=[peer])
sidecar.call("topic.publish", topic_id=topic, payload_b64=b64encode(b"ping").decode(), if_isolated="queue")
message = next(event for event in events if event["type"] == "topic.message")
print(refusal, b64decode(message["payload_b64"]).decode())
print(sidecar.close())
