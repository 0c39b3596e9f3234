def pytest_addoption(parser):
    parser.addoption("--seed", type=int, default=1, help="the seed of test_random.py, and the first of a recovery")
    parser.addoption("--seconds", type=int, default=150, help="how long test_random.py starts further rounds")
    parser.addoption("--seeds", type=int, default=8, help="how many seeds test_recovery_random.py runs")


def pytest_configure(config):
    config.addinivalue_line("markers", "recovery: `make test-recovery` runs it instead of `make test-replicas`")


def pytest_generate_tests(metafunc):
    if "recovery_seed" in metafunc.fixturenames:
        first = metafunc.config.getoption("seed")
        metafunc.parametrize("recovery_seed", range(first, first + metafunc.config.getoption("seeds")))
