using Cairn.Cluster.Tests.Harness;
using Xunit.Sdk;
using Xunit.v3;

// A class runs its tests serially. Running more classes at once costs CPU time, because every cluster then sends
// heartbeats for longer.
[assembly: Parallelization(Mode = ParallelMode.Collections, MaxThreads = 3, Algorithm = ParallelAlgorithm.Conservative)]
[assembly: TestCollectionOrderer(typeof(SlowestFirst))]
[assembly: AssemblyFixture(typeof(SharedCluster))]
[assembly: AssemblyFixture(typeof(ClusterLimit))]
