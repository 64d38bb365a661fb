import gc

from klamm.system.collector import collector_paused


def test_the_collector_runs_again_if_another_pause_ends_while_one_begins(monkeypatch):
    first, is_enabled = collector_paused(), gc.isenabled
    first.__enter__()

    def ask_and_end_the_first():
        answer = is_enabled()
        first.__exit__(None, None, None)
        return answer

    with monkeypatch.context() as patch:
        patch.setattr(gc, "isenabled", ask_and_end_the_first)
        with collector_paused():
            pass
    was_enabled = gc.isenabled()
    gc.enable()
    assert was_enabled
