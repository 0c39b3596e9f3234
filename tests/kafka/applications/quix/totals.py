"""Adds up the `amounts` of each key into `totals`: totals.py SERVERS STATE_DIRECTORY"""

import sys

from quixstreams import Application


def add(amount, state):
    total = state.get("total", 0) + amount
    state.set("total", total)
    return total


app = Application(sys.argv[1], state_dir=sys.argv[2], auto_offset_reset="earliest")
app.dataframe(app.topic("amounts")).apply(add, stateful=True).to_topic(app.topic("totals"))
app.run()
