"""To which stage of the data path a sample belongs: by the thread, and by the frames on its stack.

The first rule that has one of its frames on the stack counts, wherever it is; the last one of a thread takes
what is left. docs/internals/architecture.md says what the stages do.
"""

FRESH = ("memory touched for the first time (page faults)", ("asm_exc_page_fault",))
SWITCH = ("waiting and waking: epoll, futex", ("do_epoll_wait", "do_futex", "eventfd_write", "schedule", "epoll_wait"))

LOOP = (
    FRESH,
    ("log: giving writes to the disk", ("__x64_sys_io_submit", "__x64_sys_io_getevents")),
    ("log: writes gathered, checked (XXH3)", ("take_loops_turn",)),
    ("sockets: receiving", ("sock_recvmsg", "__sys_recvfrom", "sock_read_iter")),
    ("sockets: sending", ("sock_sendmsg", "____sys_sendmsg", "sock_write_iter")),
    SWITCH,
    ("small commands: applied here", ("store_try_apply",)),
    ("entries: copy for the apply thread", ("replica_on_command",)),
    ("entries: checked (XXH3)", ("payload_open",)),
    ("entries: packed (LZ4)", ("pack_batch",)),
    ("entries: built, sealed, proposed", ("propose_flush",)),
    ("log: the rest of an append", ("guard_append", "wal_append", "on_written")),
    ("requests: found, decoded, encoded as records", ("session_receive",)),
    ("answers", ("propose_applied", "request_answer_result")),
    ("messages between nodes", ("transport_on_read", "on_frame", "io_receive", "transport_send", "guard_send")),
    ("libraft and libuv, the rest", ("raft_apply", "uv_run")),
    ("else", None),
)
APPLY = (
    FRESH,
    SWITCH,
    ("apply: unpacked (LZ4)", ("pack_open",)),
    ("apply: asked for ahead of use", ("prefetch_step",)),
    ("apply: answers encoded", ("on_decided",)),
    ("apply: commands parsed", ("command_parse",)),
    ("apply: decided", ("machine_decide",)),
    ("apply: into the tail", ("tail_add",)),
    ("apply: stamped, hashed", ("stamp_all", "record_stamp", "XXH3_64bits_withSeed")),
    ("apply: else", None),
)
FLUSH = (
    ("flush: into the page cache", ("ext4_buffered_write_iter",)),
    ("flush: synced", ("__x64_sys_fdatasync", "__x64_sys_fsync", "__x64_sys_msync", "ext4_sync_file")),
    FRESH,
    ("flush: blocks", ("flush_blocks_write", "flush_blocks_put")),
    ("flush: lists", ("put_lists",)),
    ("flush: ids", ("flush_ids_put", "flush_ids_sort", "id_filter_add", "id_filter_make")),
    ("flush: freeing the generation", ("generation_free", "tail_recycle")),
    ("flush: else", None),
)
THREADS = {
    "loop": LOOP,
    "apply": APPLY,
    "flush": FLUSH,
    "log": (("log: writes that may wait", None),),
    "log-files": (("log: segments, snapshots", None),),
    "helper": (("libuv's pool, reads", None),),
}


def thread_of(sample):
    if sample.name in THREADS:
        return sample.name
    return "loop" if sample.thread == sample.process else "helper"


def stage_of(sample):
    """(thread, stage)"""
    thread = thread_of(sample)
    frames = set(sample.frames)
    for stage, wanted in THREADS[thread]:
        if wanted is None or frames.intersection(wanted):
            return thread, stage
    raise AssertionError("the last rule takes everything")
