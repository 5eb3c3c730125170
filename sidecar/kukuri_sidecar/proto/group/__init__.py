"""A group: a topic whose members stand in a signed log. docs/wire/groups.md has the bytes.

The model
---------
A group has no server, and often only two of its members are online. So nobody can say in which order things
have happened. Instead, every change is a signed *record* that names the newest records its signer had. All
that these lead to is the record's *past*. Members copy each other's records, and whoever has the same
records arrives at the same list of members. No clock is involved.

A record can make a *grant*, which is a right to sign: that of a person, a device, a keeper, an admin's office
or an invitation. An *End* takes a grant away for good. A removed device can go on signing, and can pretend
that it did so earlier. Therefore an End is also a *cut*: of the records that were made under the ended grant,
only those in the End's past *count*. A device is in the group if its admission counts and it has no End.

The log decides who gets keys, who has powers and whom we talk to. It does not decide which messages and
values are kept. Once a member has taken something it stays and spreads, whatever becomes of its author.
Messages are encrypted with the secret of an *epoch*. When a device goes, the others begin a new epoch.

The conflicts
-------------
*The late write.* Ada removes Eve. Dan has not heard of it, and takes a message from Eve. The message stays,
and reaches Ada through Dan. Eve's honest last words travel in just the same way, so no rule could keep those
and drop this one. Ada's host is told, and can undo what such a write has changed in the state.

*The late power.* Eve was an admin, and after her removal she retracts Ben's message through Dan. Her record
is not in the past of her End, so it does not count, and Dan fetches the message again.

*The unknown newcomer.* Eve's removal also ends the invitation for 50 people, as Eve knows it. Meanwhile Dan
has admitted Cem by it, outside the cut. Cem may be innocent, or he may be Eve with a new profile. So he is
*in doubt*: he keeps his data, and gets neither new keys nor powers. An admin removes him, or writes a
*decision*, which makes his admission count.

*The lost phone.* Ada ends her phone from a laptop that was off. The phone had invited Ben, so he is in doubt
too. If only Ben has the records of his admission, they come from a stranger. We take them if they do nothing
but admit. Otherwise they could remove people, so they wait as a *claim* until an admin confirms Ben.
A keeper or member who holds a claim passes it on to the admins.

*The removed remover.* Eve, unaware of her removal, removes Ben. That End takes effect although it does not
count: it could also be the last act of an honest phone, and a removed person must never return by default.
Ben is listed as in doubt. As no grant is ever revived, a decision *recalls* him: the admin puts a new
invitation into the log, which only Ben's devices can open, and they come back with the same person key.

*The missed removal.* Fay recalls Ben while Ada removes him. Ada's End names only his old grant. But the new
one has the same keys, and Fay did not know of that End, so it does not count and Ben is in doubt again.

*Two removals at once.* Ada removes Eve while Ben removes Max. Each new epoch is known to one of the removed,
so the next writer makes a third. Admins cannot remove each other, so there is never a tie to break.

*One invitation, used twice.* Two members who are apart each admit somebody by a single invitation. Both
newcomers are in, marked as *excess*, until an admin removes one of them or confirms them.

*Two owners.* Ada promotes Sue. That makes a further grant for Sue's key with nothing above it, as an admin
could backdate an End of her old one. Only an owner whose grant is in its past can end it, so two owners
never end each other. If Sue's old grant ends meanwhile, her devices are out, and she returns by her key.

The modules
-----------
``log`` stores the records that their own past authorises. ``roster`` says which of them count, and ``doubts``
whom an admin must decide on. ``keyring`` opens the epochs, ``asking`` makes a device's requests to get in,
and ``group`` writes its records. ``exchange`` compares logs with peers, ``strangers`` examines those of peers
that are not in, and ``access`` judges and seals envelopes. ``returns`` finds missed removals, and
``referrals`` carries claims. ``receipts`` knows which records have reached another device, and
``versions`` which devices can read them all. ``rulings`` says what admins have ruled, ``restrictions`` what
that forbids this device, and ``declining`` bounds the Declines.
"""
