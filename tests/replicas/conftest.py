def pytest_addoption(parser):
    parser.addoption("--seed", type=int, default=1, help="the seed of test_random.py")
    parser.addoption("--seconds", type=int, default=150, help="how long test_random.py starts further rounds")
