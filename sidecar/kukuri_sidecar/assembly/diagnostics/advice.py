"""Advice for users, keyed by ``advice_id``. Programs can rely on the ids, whose meaning never changes."""

from __future__ import annotations

from kukuri_sidecar.net.obstacles import OWN_AUTHORITY, REMEDIES, Obstacle

ADVICE = {
    "offline": "This machine has no network. Connect it to a network, then try again.",
    "interfaces_forbidden": "A sandbox hides this machine's addresses, so others may not find it. Allow "
    "AF_NETLINK sockets for this program, under systemd in `RestrictAddressFamilies`.",
    "no_internet": "Nothing outside answers in any way. Check the network connection, and whether a browser "
    "shows a login page.",
    "udp_blocked_locally": "A local firewall blocks outgoing UDP. Allow it for this program.",
    "udp_blocked": "The network lets no UDP through, as some offices, hotels and VPNs do. Allow outgoing UDP "
    "in its firewall, or use another network. A relay works without UDP, and a topic's name then finds "
    "members through the pkarr relays, if `rendezvous.pkarr` allows that.",
    "captive_portal": "The network answers in place of the servers: it wants a login, or a proxy looks into "
    f"connections. Open any web page in a browser and sign in. {OWN_AUTHORITY}",
    **{one.name.lower(): f"{one[0].upper()}{one[1:]}. {REMEDIES[one]}" for one in Obstacle},
    "use_invitation": "Without the DHT, a topic's name finds members on other networks only through a "
    "pkarr relay. Set `rendezvous.pkarr` to true, or ask a member for an invitation or a ticket, and join by "
    "that: it works through the relay.",
    "clock_wrong": "The clock of this machine is wrong. That can keep it from finding members by a topic's "
    "name. Switch automatic time on; an invitation with a peer's address works meanwhile.",
    "clocks_differ": "The clocks of this machine and of a peer differ. That can keep them from meeting by a "
    "topic's name. Switch automatic time on, on both machines.",
    "identity_copied": "This identity runs twice, as after copying a profile folder, and each copy gets only "
    "some of the messages. End one of them, or give it a new profile folder.",
    "peer_identity_copied": "A peer runs twice with one identity, and each copy gets only some of the "
    "messages. Its owner should end one of them, or give it a new profile folder.",
    "dns_dead": "The DNS servers do not answer. Check the router, or set `dns.servers` to ones that do.",
    "dns_blocks_names": "The DNS servers answer, but do not know the names of public servers. The network "
    "blocks them or has no way out; name hosts by their addresses in `dht.bootstrap_nodes`.",
    "dht_off": "The DHT is switched off, so only peers named by address or found in other ways can be "
    "reached. Set `enable_dht` to true.",
    "dht_hosts_dead": "No bootstrap host of the DHT answers. The network may reject UDP, or want a login in "
    "a browser. Otherwise check `dht.bootstrap_nodes`; without a list of your own, try again later.",
    "dht_record_missing": "Others cannot find this machine by its id in the DHT. It is published again by "
    "itself; if this stays, give others a ticket.",
    "pkarr_dead": "No pkarr relay can be used. Check `pkarr.relays` and `net.proxy_url`; peers are still "
    "found in other ways.",
    "relay_dead": "A relay of `relay.urls` does not answer, so peers that only it can reach stay away. Check "
    "its URL, or name another one. The default relays need the internet: without it, set the list to `[]`.",
    "relay_refuses": "A relay of `relay.urls` is there but does not let us in. It is full, or wants another "
    "`relay.token`.",
    "foreign_relay": "A peer uses another relay, which `relay.mode: only` does not call, as it would see "
    "this device's IP address. Let the peer call this device, add its relay to `relay.urls`, or set "
    "`relay.allow_foreign`.",
    "peer_declines": "A peer stays on the relay, as it shows its address only to those whom it knows. Join a "
    "topic with it, or on its side call `peer.connect` too or set `relay.direct_with` to `anybody`.",
    "peer_offline": "A bootstrap peer does not answer: it is switched off, has moved, or its firewall lets "
    "nobody in. Ask for a new ticket, or name another peer.",
    "peer_wrong_identity": "Another endpoint is at the address of a bootstrap peer. Its id or address is out "
    "of date: ask for a new ticket.",
    "peer_unknown_place": "Nobody knows where a bootstrap peer is. Name it with an address, or by a ticket.",
    "peer_refused": "A bootstrap peer refuses us: it is full, or does not want us.",
    "peer_other_protocol": "A peer speaks another protocol or another version of it. Update both programs.",
    "no_bootstrap": "No bootstrap peers are set, and a topic has found nobody. Perhaps nobody else is in it; "
    "a ticket of somebody who is leads to him directly.",
    "compare_topic_ids": "Peers are connected, but nobody is in this topic. Compare the topic ids on both "
    "sides: `Demo` and `demo` are two topics.",
    "max_peers_reached": "As many peers as allowed are connected, and there is no room for those that are "
    "needed. Raise `max_peers`.",
    "limit_reached": "A limit is reached, further requests are refused. Leave topics, or raise the limit.",
    "host_reads_slowly": "The application reads events too slowly, some were lost. It should read without "
    "waiting for its own work.",
    "publishes_too_fast": "The application publishes more messages than its limits allow. Publish "
    "more slowly, or raise `limits.publish_per_s`.",
    "port_taken": "Another program uses the UDP port. End it, or choose another port in `net.bind_v4` and "
    "`net.bind_v6`; port 0 takes a free one.",
    "multicast_port_taken": "Another program keeps UDP port 5353 for itself, which is needed to find peers "
    "on the local network. End it, or let it share the port.",
    "multicast_dead": "The local network does not carry multicast, so peers there find each other only in "
    "other ways. Some access points have a switch for it.",
    "local_network_forbidden": "macOS keeps this app from the local network. Switch it on in System "
    "Settings, Privacy & Security, Local Network. If the app is not in that list, its maker must declare "
    "`NSLocalNetworkUsageDescription` in its Info.plist: only then does macOS ask.",
    "nat_symmetric": "The router gives every connection another port: others behind such routers cannot "
    "connect directly. Forward a UDP port and name it in `net.advertise`.",
    "ipv6_broken": "There is an IPv6 address, but nothing comes back over IPv6. IPv4 is used.",
    "disk_unwritable": "The profile folder cannot be written, so nothing is remembered. Free some space, or "
    "check its permissions.",
    "profile_in_use": "Another process uses this profile. End it, or choose another folder.",
    "profile_locked": "The profile is sealed. Give its key with --storage-key-file or --ask-storage-key.",
    "profile_too_new": "A newer version has written this profile. Update the program.",
    "identity_corrupt": "The identity file is damaged or readable by others. It is never replaced: restore "
    "it from a copy, or move it away to get a new identity.",
}
