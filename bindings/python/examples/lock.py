"""Three clients increment a counter under a distributed lock, with the blocking API."""

from concurrent.futures import ThreadPoolExecutor

import libring.sync


def increment(address: str) -> int:
    with libring.sync.open(client=True, join=address) as client, client.lock("visits"):
        counters = client.partition("counters")
        found = counters.get("visits")
        count = int(found.value) + 1 if found else 1
        counters.put("visits", str(count))
        return count


def main() -> None:
    with libring.sync.open(memory=True, listen="127.0.0.1:0") as member:
        address = member.members()[0].address
        with ThreadPoolExecutor() as pool:
            print(f"visits: {max(pool.map(increment, [address] * 3))}")


if __name__ == "__main__":
    main()
