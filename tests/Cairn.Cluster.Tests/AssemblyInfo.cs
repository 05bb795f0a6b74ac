using Cairn.Cluster.Tests.Harness;
using Xunit.Sdk;
using Xunit.v3;

// Clusters spend much of their time waiting for timers, so more classes run at once than there are cores. A class runs its tests serially.
[assembly: Parallelization(Mode = ParallelMode.Collections, MaxThreads = 4, Algorithm = ParallelAlgorithm.Conservative)]
[assembly: TestCollectionOrderer(typeof(SlowestFirst))]
[assembly: AssemblyFixture(typeof(SharedCluster))]
[assembly: AssemblyFixture(typeof(ClusterLimit))]
