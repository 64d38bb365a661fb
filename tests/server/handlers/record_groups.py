"""Record Kafka's responses to group requests: `python -m tests.server.handlers.record_groups [klamm]`.

This runs the compatibility kit's recorder for the cases `groups.*` and `offsets.*`. With "klamm", it compares a klamm
process with the recording instead.
"""

import subprocess
import sys

from compat.harness.kafka_jars import ROOT
from compat.kit.differential import recording

if __name__ == "__main__":
    if sys.argv[1:] == ["klamm"]:
        tests = ["compat/kit/differential/test_cases.py", "-k", "[groups. or [offsets."]
        sys.exit(subprocess.call([sys.executable, "-m", "pytest", *tests], cwd=ROOT))
    sys.exit(recording.main(["groups.*", "offsets.*"]))
