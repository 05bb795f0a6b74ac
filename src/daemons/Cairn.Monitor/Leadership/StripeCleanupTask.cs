using Cairn.Client;
using Cairn.Client.Striping;
using Cairn.Configuration;
using Cairn.Maps;
using Cairn.Messaging;
using Cairn.Monitor.Raft;
using Microsoft.Extensions.Logging;

namespace Cairn.Monitor.Leadership;

/// <summary>
/// Removes the stripe units that dead writers of striped objects have left. Only the leader runs the cleanup, to avoid
/// duplicate work. The writers' locks would make it safe on any monitor.
/// </summary>
internal sealed class StripeCleanupTask(
    RaftNode node,
    Func<CairnClient> createClient,
    Func<CairnConfig> config,
    TimeProvider time,
    ILogger logger
)
{
    private static readonly TimeSpan Tick = TimeSpan.FromSeconds(1);

    /// <summary>The time limit of a pass. A pool with a PG that is down delays the next pass by this much.</summary>
    private static readonly TimeSpan PassTimeout = TimeSpan.FromMinutes(10);

    public async Task RunAsync(CancellationToken stop)
    {
        long lastPass = time.GetTimestamp();
        while (!stop.IsCancellationRequested)
        {
            if (node.IsLeader && time.GetElapsedTime(lastPass) >= config().GetDuration("mon_stripe_cleanup_interval"))
            {
                using TimeoutSource limit = new(PassTimeout, time, stop);
                await RunLoggedAsync("the pools", () => CleanAllPoolsAsync(limit.Token));
                lastPass = time.GetTimestamp();
            }

            await Task.Delay(Tick, time, stop).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        }
    }

    /// <summary>
    /// Cleans all pools concurrently. A failure in one pool is logged, and does not affect the others.
    /// </summary>
    private async Task CleanAllPoolsAsync(CancellationToken cancellationToken)
    {
        // The client connects to every OSD, so it is not kept between passes.
        await using CairnClient client = createClient();
        await client.ConnectAsync(cancellationToken);

        List<Task> cleanups = [];
        foreach (Pool pool in client.Map.Pools.Values)
        {
            Task cleanup = RunLoggedAsync($"pool '{pool.Name}'", () => CleanPoolAsync(client, pool, cancellationToken));
            cleanups.Add(cleanup);
        }

        await Task.WhenAll(cleanups);
    }

    /// <summary>Removes the stripe units that dead writers have left in a pool, and logs each removal.</summary>
    private Task CleanPoolAsync(CairnClient client, Pool pool, CancellationToken cancellationToken)
    {
        return StripeCollector.CollectAsync(
            client.OpenPool(pool.Id),
            intent => MonitorLog.StripesRemoved(logger, intent, pool.Name),
            cancellationToken
        );
    }

    /// <summary>Runs a cleanup, and logs its failure instead of throwing.</summary>
    private async Task RunLoggedAsync(string place, Func<Task> run)
    {
        try
        {
            await run();
        }
        catch (Exception e)
        {
            // Clients write the intents, so nothing in them may stop a monitor.
            MonitorLog.StripeCleanupFailed(logger, place, e.Message);
        }
    }
}
