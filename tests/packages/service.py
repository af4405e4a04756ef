"""Counts its starts on a shared member in the given directory, and runs until stdin ends."""

import asyncio
import sys

import libring


async def main() -> None:
    async with libring.open(data=sys.argv[1], shared=True) as node:
        print("start", await node.partition("service").increment("starts", 1), flush=True)
        await asyncio.to_thread(sys.stdin.read)


asyncio.run(main())
