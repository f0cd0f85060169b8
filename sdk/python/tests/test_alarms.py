"""The times that `set_alarm` takes, and when it can be called. The scenarios have the rules."""

import asyncio
import pickle
from datetime import datetime, timedelta, timezone

import pytest
from support import until
from test_pools import new_pool
from test_subscriptions import acknowledged, running


async def test_an_alarm_needs_a_time_zone_and_comes_back_in_utc(async_client, name):
    (_, agents), alarms = await new_pool(async_client, name), []
    deadline = datetime(2020, 1, 1, 12, tzinfo=timezone(timedelta(hours=2)))

    def handle(_, batch):
        if batch.messages:
            for wrong in datetime(2020, 1, 1), 1_600_000_000, "tomorrow":
                with pytest.raises(TypeError, match="with a time zone"):
                    batch.set_alarm(wrong)
            batch.set_alarm(deadline)
        alarms.append(pickle.loads(pickle.dumps(batch)).alarm)

    async with running(agents.work(handle)):
        await until(lambda: len(alarms) == 2)
    assert (alarms, alarms[1].tzinfo) == ([None, deadline], timezone.utc)


async def test_an_alarm_cannot_be_set_after_the_handler_has_returned(async_client, name):
    (_, agents), batches, errors = await new_pool(async_client, name), [], []

    def set_alarm():
        with pytest.raises(TypeError, match="only while its handler runs") as caught:
            batches[0].set_alarm(None)
        errors.append(caught.value)

    def handle(_, batch):
        batches.append(batch)
        asyncio.get_running_loop().call_soon(set_alarm)

    async with running(agents.work(handle)):
        await acknowledged(agents)
    set_alarm()
    assert len(errors) == 2


@pytest.mark.parametrize("closes", [False, True])
async def test_the_batch_of_an_alarm_says_whether_its_stream_is_closed(async_client, name, closes):
    (_, agents), closed = await new_pool(async_client, name), []

    async def handle(stream_id, batch):
        if batch.alarm:
            return closed.append(batch.closed)
        if closes:
            await async_client.bucket(name).stream(stream_id).close()
        batch.set_alarm(datetime.now(timezone.utc))

    async with running(agents.work(handle)):
        await until(lambda: closed)
    assert closed == [closes]
