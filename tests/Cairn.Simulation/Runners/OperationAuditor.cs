using Cairn.Client;
using Cairn.Maps.Commands;
using Cairn.Maps.Volumes;
using Cairn.Messaging.Operations;
using Cairn.Monitor.State.Volumes;
using Cairn.Simulation.Clients;
using Cairn.Simulation.Cluster;
using Cairn.Volumes.Catalog;

namespace Cairn.Simulation.Runners;

/// <summary>
/// After the faults, checks that each operation ends by itself or after its advice has been followed, and that it
/// leaves nothing behind. Like a person, it acts only on what the list of operations says.
/// </summary>
internal sealed class OperationAuditor(OperationWorld world, ClientProcess process)
{
    private const long TimeoutUs = 100_000_000;

    /// <summary>In an idle cluster, a hidden snapshot remains until the leader next writes the time to the log.</summary>
    private const long CleanupTimeoutUs = (SimVolumeService.ClockUpdateIntervalMs * 1000) + 10_000_000;

    private const long PollIntervalUs = 1_000_000;

    private readonly OperationChannel _channel = CatalogClient.For(process.Client).Operations;
    private readonly HashSet<ulong> _resumed = [];

    /// <summary>Does what the message of a waiting or halted operation asks for, such as to unpublish a volume.</summary>
    public Func<OperationStatus, Task> RemoveObstacleAsync { get; init; } = static _ => Task.CompletedTask;

    private long NowUs => world.Cluster.Events.NowUs;

    /// <summary>Waits until every operation has ended or is halted.</summary>
    public Task WaitForRunnersAsync() => SettleAsync(endsHalted: false);

    /// <summary>Waits until every operation has ended, and resumes or cancels those that are halted.</summary>
    public Task EndAllAsync() => SettleAsync(endsHalted: true);

    /// <summary>Checks that nothing remains of the operations. The handles of dead processes must have expired.</summary>
    public async Task CheckLeftoversAsync()
    {
        long untilUs = NowUs + CleanupTimeoutUs;
        while (FindLeftover() is not null)
        {
            if (NowUs > untilUs)
            {
                world.Report("an operation leaves nothing behind", FindLeftover()!);
                return;
            }

            await process.DelayAsync(PollIntervalUs);
        }
    }

    private static bool Mentions(OperationStatus status, string verb) =>
        status.Message.Contains($"'cairn operation {verb} {status.Record.Id}'", StringComparison.Ordinal);

    private static string Describe(OperationStatus status) =>
        $"operation {status.Record.Id} ({status.Record.Kind}) is {status.Record.Phase} "
        + $"in attempt {status.Record.Attempt}: {status.Message}";

    private static string? FindLeftover(CatalogVolume volume)
    {
        if (volume.Record.Job is not null)
        {
            return $"volume {volume.Record.Name} has an unfinished {volume.Record.Job.Kind}";
        }

        if (volume.Attachments.Any(static a => a.Operation != 0 || a.RunsJob))
        {
            return $"volume {volume.Record.Name} has the attachment of a runner";
        }

        SnapshotRecord? hidden = volume.Snapshots.Values.FirstOrDefault(static s => s.Temporary || s.CopyOf != 0);
        if (hidden is null)
        {
            return null;
        }

        string readers = string.Join(", ", volume.Attachments.Where(a => a.Snapshot == hidden.Snapshot));
        return $"volume {volume.Record.Name} has the hidden snapshot {hidden}, with the attachments [{readers}]";
    }

    private string? FindLeftover()
    {
        if (world.Workers.IsAnyRunning)
        {
            return "a worker is still running";
        }

        IEnumerable<PoolCatalog> pools = world.Cluster.Monitor.State.Volumes.Pools.Values;
        IEnumerable<CatalogVolume> volumes = pools.SelectMany(static pool => pool.Volumes.Values);
        IEnumerable<CatalogVolume> live = volumes.Where(static volume => volume.Record.Trash is null);
        return live.Select(FindLeftover).FirstOrDefault(static leftover => leftover is not null);
    }

    private async Task SettleAsync(bool endsHalted)
    {
        long untilUs = NowUs + TimeoutUs;
        while (true)
        {
            OperationQuery query = new() { Unfinished = true };
            List<OperationStatus> unfinished = await _channel.ListAsync(query, CancellationToken.None);
            OperationStatus? awaited = unfinished.Find(status => endsHalted || !status.Record.IsHalted);
            if (awaited is null)
            {
                return;
            }

            if (NowUs > untilUs)
            {
                world.Report("an operation ends, or says what it needs", Describe(awaited));
                return;
            }

            // A running operation may be waiting for a halted one, as a move does for an interrupted flatten.
            bool isAnyWaiting = unfinished.Exists(static s =>
                s.Record.Phase == OperationPhase.Running && s.Message != ""
            );
            foreach (OperationStatus status in unfinished)
            {
                await TryHelpAsync(status, helpsHalted: endsHalted || isAnyWaiting);
            }

            await process.DelayAsync(PollIntervalUs);
        }
    }

    private async Task TryHelpAsync(OperationStatus status, bool helpsHalted)
    {
        try
        {
            await RemoveObstacleAsync(status);
            if (status.Record.IsHalted && helpsHalted)
            {
                await FollowAdviceAsync(status);
            }
        }
        catch (CairnException e)
        {
            // The next round tries again. If the advice is wrong, the operation never ends.
            world.Record($"advice refused with {e.Code}", e.Message);
        }
    }

    private async Task FollowAdviceAsync(OperationStatus status)
    {
        OperationRecord operation = status.Record;

        // Only the removal of its source excuses an operation that has been resumed from completing.
        bool isHopeless = _resumed.Contains(operation.Id) && world.Attempts.MayHaveLostSource(operation);
        if (Mentions(status, "resume") && !isHopeless)
        {
            await _channel.SendAsync(new OperationCommand { Resume = operation.Id }, CancellationToken.None);
            _resumed.Add(operation.Id);
            world.Record($"{operation.Kind} resumed as advised", Describe(status));
        }
        else if (Mentions(status, "cancel"))
        {
            await _channel.SendAsync(new OperationCommand { Cancel = operation.Id }, CancellationToken.None);
            world.Record($"{operation.Kind} canceled as advised", Describe(status));
        }
    }
}
