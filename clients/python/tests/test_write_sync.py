"""The rules of write_sync.py. `lint` checks that the package's own files are up to date."""

import runpy
from pathlib import Path
from textwrap import dedent

import pytest

to_sync = runpy.run_path(str(Path(__file__).parents[1] / "write_sync.py"))["to_sync"]


def test_drops_keywords_and_renames_but_keeps_strings_and_comments() -> None:
    source = """
        from .async_pool import AsyncPool

        async def aclose(pool: AsyncPool) -> AsyncIterator[str]:
            async with pool:  # Don't await AsyncPool here.
                async for each in await pool.rows("await AsyncPool"):
                    yield f"async {await each}", asyncio, Asynchrony
    """
    expected = """
        from .sync_pool import Pool

        def close(pool: Pool) -> Iterator[str]:
            with pool:  # Don't await AsyncPool here.
                for each in pool.rows("await AsyncPool"):
                    yield f"async {each}", asyncio, Asynchrony
    """
    assert to_sync(dedent(source)) == dedent(expected)


def test_unwraps_only_result_types() -> None:
    source = "def é(a: Callable[[], Awaitable[int]], b: Task[Coroutine[Any, Any, T]]) -> Coroutine[Any, Any, T]: ...\n"
    assert to_sync(source) == "def é(a: Callable[[], int], b: Task[Coroutine[Any, Any, T]]) -> T: ...\n"


def test_leaves_out_what_is_marked() -> None:
    source = """
        @gone  # async only
        @kept
        async def one():
            if shielded:  # async only
                shield()
            return 1
        @gone
        async def two(  # async only
            first,
        ):
            return 2
    """
    assert to_sync(dedent(source)) == "\n@kept\ndef one():\n    return 1\n"


def test_refuses_a_mark_in_another_place() -> None:
    with pytest.raises(ValueError, match="line 2: '# async only' must end the first line"):
        to_sync("call(\n    shielded=True,  # async only\n)\n")


def test_docstrings_lose_their_paragraphs_for_async_code() -> None:
    source = '''
        def one():
            """Returns the `AsyncPool`. Don't await it.

            In `async` code, this
            is gone.

            This stays.

            In `async` code, so is this.
            """
    '''
    expected = '''
        def one():
            """Returns the `Pool`. Don't await it.

            This stays.
            """
    '''
    assert to_sync(dedent(source)) == dedent(expected)
