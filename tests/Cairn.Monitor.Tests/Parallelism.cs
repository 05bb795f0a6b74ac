using Xunit.Sdk;
using Xunit.v3;

// Every test has its own monitors, which spend most of their time waiting for elections.
[assembly: Parallelization(Mode = ParallelMode.All, MaxThreads = 2, Algorithm = ParallelAlgorithm.Conservative)]
[assembly: AssemblyFixture(typeof(Cairn.Cluster.Tests.Harness.ClusterLimit))]
