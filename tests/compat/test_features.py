"""The clients of release 1.3 reject a call unless `hello` names its feature."""

import tempfile

from nodes import BUILD, cluster_module, use_build
from release import BASELINE
from release_build import build_of
from released_case import ReleasedCase


class FeaturesTest(ReleasedCase):
    def features_of(self, build):
        cluster = cluster_module.Cluster(1, (), tempfile.mkdtemp(dir=self.work))
        self.addCleanup(cluster.stop)
        use_build(cluster, build)
        return set(cluster.start()[1].call("hello")["features"])

    def test_hello_names_every_feature_of_the_release(self):
        self.assertEqual(self.features_of(build_of(BASELINE)) - self.features_of(BUILD), set())
