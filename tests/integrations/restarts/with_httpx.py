"""Appends to the streams in the arguments and polls them, until standard input ends.

Never retries.
"""

import asyncio
import sys

import httpx


async def write(client: httpx.AsyncClient, url: str, stopped: asyncio.Event) -> None:
    number = 0
    while not stopped.is_set():
        headers = {"content-type": "text/plain"}
        response = await client.post(url, headers=headers, content=f"{number};")
        response.raise_for_status()
        number += 1
        await asyncio.sleep(0.02)


async def poll(client: httpx.AsyncClient, url: str, stopped: asyncio.Event) -> None:
    offset = "-1"
    while not stopped.is_set():
        response = await client.get(url, params={"live": "long-poll", "offset": offset})
        offset = response.raise_for_status().headers["stream-next-offset"]


async def main() -> None:
    stopped = asyncio.Event()
    asyncio.get_running_loop().add_reader(sys.stdin, stopped.set)
    async with httpx.AsyncClient(timeout=60, trust_env=False) as client:
        tasks = [task(client, url, stopped) for url in sys.argv[1:] for task in (write, poll)]
        await asyncio.gather(*tasks)


asyncio.run(main())
