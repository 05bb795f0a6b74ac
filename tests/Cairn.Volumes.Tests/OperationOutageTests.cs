using Cairn.Maps.Commands;
using Cairn.Messaging.Operations;
using Cairn.Volumes.Operations;
using Cairn.Volumes.Transfer;
using static Cairn.Volumes.Tests.SimulatedVolumes;

namespace Cairn.Volumes.Tests;

/// <summary>The monitors become unreachable, for longer than a command waits, just when the work is done.</summary>
public sealed class OperationOutageTests
{
    private const int OutageSeconds = 100;

    [Fact]
    public void A_finished_export_is_recorded_as_completed() =>
        Simulate(async world =>
        {
            VolumeInfo volume = await world.Pool.CreateAsync("v", Block);
            OperationChannel channel = world.Pool.Catalog.Operations;
            OperationRequest export = new()
            {
                Kind = OperationKind.Export,
                Volume = new() { Pool = volume.PoolId, Id = volume.Id },
            };
            OperationRun run = await channel.StartAsync(export, CancellationToken.None);

            Task running = run.RunAsync(_ => BeginOutageAsync(world), CancellationToken.None);
            await world.DelayAsync(OutageSeconds);
            world.UnblockAll();
            await running;

            OperationStatus status = await channel.GetAsync(run.Id, CancellationToken.None);
            Assert.Equal(OperationPhase.Completed, status.Record.Phase);
        });

    [Fact]
    public void An_import_does_not_have_to_start_over() =>
        Simulate(async world =>
        {
            var create = VolumeImporter.CreateCommand(Block, ObjectSize, newSnapshot: null, force: false);
            RunningJob job = await world.Pool.BeginJobAsync("v", create, CancellationToken.None);

            Task running = new VolumeImporter(world.Pool).RunAsync(
                job,
                _ => BeginOutageAsync(world),
                CancellationToken.None
            );
            await world.DelayAsync(OutageSeconds);
            world.UnblockAll();
            await running;

            AssertBytes(new byte[Block], await world.ReadAsync());
        });

    private static Task BeginOutageAsync(SimulatedVolumes world)
    {
        world.BlockMonitors(world.Process);
        return Task.CompletedTask;
    }
}
