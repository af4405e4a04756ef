"""A bill in 100 parts: any workers price the parts, and one final job charges their total once."""

import asyncio
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import asynccontextmanager
from typing import NotRequired, TypedDict

import libring

PARTS = 100
# Returns the cents of one part of a customer's bill. It can run twice for a part.
Price = Callable[[str, int], Awaitable[int]]


class Task(TypedDict):
    customer: str
    part: NotRequired[int]


class Billing:
    """Any number of processes may run the service at once."""

    def __init__(self, node: libring.Node, price: Price) -> None:
        self.node = node
        self.price = price
        self.bills: libring.Queue[Task] = node.queue("bills")

    @asynccontextmanager
    async def running(self) -> AsyncIterator[None]:
        await self.bills.configure(attempts=20, keep_completed=7 * 24 * 3600)
        async with self.bills.work(self._handle):
            yield

    async def bill(self, customer: str, month: str) -> int:
        """Charges a customer, and returns the cents. It is safe to repeat for a week."""
        parts = [Task(customer=customer, part=part) for part in range(PARTS)]
        ref = f"{customer}/{month}"
        await self.bills.add(Task(customer=customer), ref=ref, children=parts)
        job = await self.bills.wait(ref=ref)
        if job is None or job.state == "dead":
            raise RuntimeError(f"{ref} was not charged: {job.last_error if job else 'removed'}")
        return int(job.result)

    async def _handle(self, job: libring.Job[Task]) -> None:
        if job.children is None:
            job.set_result(await self.price(job.data["customer"], job.data["part"]))
        elif job.children.completed == PARTS:
            await self._charge(job)
        else:  # `retry_dead` runs the dead parts again, and then this job
            raise libring.PermanentError(f"only {job.children.completed} parts have a price")

    async def _charge(self, job: libring.Job[Task]) -> None:
        prices = [child.result async for child in self.bills.children(job.id)]
        job.set_result(sum(prices))
        async with self.node.transaction() as t:
            t.append("charges", {"customer": job.data["customer"], "prices": prices})
            t.ack(job)  # the charge is appended once, however often this handler runs


async def main() -> None:
    async def price(customer: str, part: int) -> int:
        await asyncio.sleep(0.01)
        return part + 1

    async with libring.open(memory=True) as node:
        billing = Billing(node, price)
        async with billing.running():
            print(f"ada pays {await billing.bill('ada', '2026-01')} cents")
            await billing.bill("ada", "2026-01")
        print(f"charges: {await node.topic('charges').length()}")


if __name__ == "__main__":
    asyncio.run(main())
