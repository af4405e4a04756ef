"""Key-value operations on a cluster of one: batch, compare-and-set, scan, TTL and watch."""

import asyncio

import libring


async def main() -> None:
    async with libring.open(memory=True) as node:  # on disk: data="some/directory"
        users = node.partition("users")
        revision = await users.batch({"ada": "countess", "alan": "logician"})

        # The write succeeds only if the key has not changed since that revision.
        await users.compare_and_set("ada", "programmer", revision=revision)
        async for key, value, _ in users.scan(prefix="a"):
            print(f"{key.decode()}: {value.decode()}")

        # A watch reports the put, and then the expiry as a removal.
        sessions = node.partition("sessions")
        async with sessions.watch() as watch:
            await sessions.put("ada", "logged in", ttl=0.2)
            async for change in watch:
                if change.value is None:
                    break
        print("the session has expired")


if __name__ == "__main__":
    asyncio.run(main())
