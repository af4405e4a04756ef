"""Runs one job on a shared member, with the installed package."""

import asyncio

import libring


async def send(job: libring.Job[dict[str, str]]) -> None:
    print(f"mail to {job.data['to']}")


async def main() -> None:
    async with libring.open(data="ring-data", shared=True) as node:
        mails = node.queue("mails")
        await mails.add({"to": "ada"})
        async with mails.work(send):
            await node.wait_for_procs("queue:mails")


asyncio.run(main())
