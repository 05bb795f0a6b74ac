using Cairn.Maps.Commands;
using Cairn.Monitor.State.Operations;
using Cairn.Simulation.Cluster;
using Cairn.Simulation.Randomness;
using Cairn.Simulation.Runners;
using Cairn.Volumes.Operations;

namespace Cairn.Volumes.Tests;

/// <summary>Tests the queue of operations with simulated workers that run the real copies.</summary>
public sealed class WorkerQueueTests
{
    [Fact]
    public void Copies_into_an_inactive_pool_let_a_later_one_pass_and_complete_afterward() =>
        Simulate(async world =>
        {
            await world.CreateWithSnapshotAsync();
            await world.RunAsync(SimCommands.CreatePool("fragile", pgNum: 1, size: 3, minSize: 3));
            VolumePool fragile = await VolumePool.OpenAsync(world.Process.Client, "fragile");
            string[] blocked = [.. Enumerable.Range(0, WorkerPolicy.MaxWorkersPerOwner).Select(static i => $"c{i}")];
            foreach (string name in blocked)
            {
                await QueueCopyAsync(world, fragile, name);
            }

            ulong later = await QueueCopyAsync(world, world.Pool, "later");
            world.Cluster.Osds[0].Kill();
            OperationWorld operations = new(world.Cluster, new SeededRandom(1), untilUs: 0, ReportViolation);
            operations.Start();

            await world.UntilAsync(() => operations.Table.Records[later].Phase == OperationPhase.Completed);
            Assert.Equal(blocked.Length, operations.Table.Active.Count);

            world.Cluster.Osds[0].Start();
            await world.UntilAsync(() => operations.Table.Active.Count == 0);
            foreach (string name in blocked)
            {
                AssertBytes(Bytes(1, 2 * ObjectSize), await ReadAsync(fragile, name));
            }
        });

    private static void ReportViolation(string property, string details) => Assert.Fail($"{property}: {details}");

    private static async Task<ulong> QueueCopyAsync(SimulatedVolumes world, VolumePool destination, string name)
    {
        await using Volume source = await world.Pool.Snapshots.OpenAsync("v", "s");
        BegunOperation copy = await destination.Operations.BeginCopyAsync(name, source, CancellationToken.None);
        await copy.LeaveToClusterAsync();
        return copy.Id;
    }
}
