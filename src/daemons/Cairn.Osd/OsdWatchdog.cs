using Cairn.Daemons;
using Cairn.Osd.Shards;
using Cairn.Store;

namespace Cairn.Osd;

/// <summary>
/// Kills the process if the disk or a shard makes no progress for too long. Such an OSD still answers heartbeats, so
/// other OSDs would not take over its PGs otherwise.
/// </summary>
/// <param name="reportExitReason">Reports the OSD's exit reason to the monitors.</param>
internal sealed class OsdWatchdog(
    IObjectStore store,
    ShardSet shards,
    OsdOptionsUpdater options,
    Func<string, Task> reportExitReason,
    TimeProvider time
)
{
    /// <summary>A stuck shard stops the OSD after this long, or after the disk timeout if that is longer.</summary>
    private const int StuckSeconds = 30;

    private volatile int _stalledSeconds;

    /// <summary>The duration of the longest current stall of the disk or a shard.</summary>
    public int StalledSeconds => _stalledSeconds;

    /// <summary>
    /// Checks every second how long the disk and the shards have been stalled, and kills the process if either exceeds
    /// its timeout. The watchdog has its own loop, so that it cannot be blocked by anything that waits for the store.
    /// </summary>
    public async Task RunAsync(CancellationToken stopping)
    {
        var diskTimer = new StallTimer();
        StallTimer[] shardTimers = [.. shards.All.Select(static _ => new StallTimer())];

        using var timer = new PeriodicTimer(TimeSpan.FromSeconds(1), time);
        while (await timer.WaitForNextTickAsync(stopping))
        {
            // This starts the commit of deferred transactions, which would otherwise appear to be waiting for the disk
            // during a long loop iteration.
            store.Kick();

            int diskStallSeconds = diskTimer.Check(store.DurableSequence, store.HasPending);
            int shardStallSeconds = CheckShards(shardTimers);
            _stalledSeconds = Math.Max(diskStallSeconds, shardStallSeconds);

            KillProcessIfTimedOut(diskStallSeconds, shardStallSeconds);
        }
    }

    private void KillProcessIfTimedOut(int diskStallSeconds, int shardStallSeconds)
    {
        double timeoutSeconds = options.Current.DiskTimeout.TotalSeconds;
        if (diskStallSeconds >= timeoutSeconds)
        {
            KillProcess(
                $"the disk containing {options.Current.DataDirectory} has not completed a write "
                    + $"for {diskStallSeconds} s"
            );
        }
        else if (shardStallSeconds >= Math.Max(timeoutSeconds, StuckSeconds))
        {
            KillProcess($"a shard has been stuck for {shardStallSeconds} s");
        }
    }

    /// <summary>Checks the progress of every shard, and returns the longest stall in seconds.</summary>
    private int CheckShards(StallTimer[] shardTimers)
    {
        int longestSeconds = 0;
        foreach ((StallTimer shardTimer, Shard shard) in shardTimers.Zip(shards.All))
        {
            int seconds = shardTimer.Check(shard.Progress, shard.IsBusy);
            longestSeconds = Math.Max(longestSeconds, seconds);
        }

        return longestSeconds;
    }

    private void KillProcess(string problem) =>
        HungDiskHandler.KillProcess(
            "cairn-osd",
            $"{problem}; exiting so that other OSDs can take over",
            reportExitReason
        );
}
