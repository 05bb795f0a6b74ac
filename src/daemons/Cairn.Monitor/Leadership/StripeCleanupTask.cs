using Cairn.Client;
using Cairn.Client.Striping;
using Cairn.Configuration;
using Cairn.Messaging;
using Cairn.Monitor.Raft;
using Microsoft.Extensions.Logging;

namespace Cairn.Monitor.Leadership;

/// <summary>
/// Removes the stripe units that dead writers of striped objects have left. Only the leader does, but only to save
/// work: the writers' locks make it safe for anyone.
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

    /// <summary>A pool with a PG that is down delays the next pass over the others by this much.</summary>
    private static readonly TimeSpan PassTimeout = TimeSpan.FromMinutes(10);

    public async Task RunAsync(CancellationToken stop)
    {
        for (long last = time.GetTimestamp(); !stop.IsCancellationRequested; )
        {
            if (node.IsLeader && time.GetElapsedTime(last) >= config().GetDuration("mon_stripe_cleanup_interval"))
            {
                using TimeoutSource limit = new(PassTimeout, time, stop);
                await RunLoggedAsync("the pools", () => CollectAsync(limit.Token));
                last = time.GetTimestamp();
            }

            await Task.Delay(Tick, time, stop).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        }
    }

    private async Task CollectAsync(CancellationToken cancellationToken)
    {
        await using CairnClient client = createClient(); // It connects to every OSD, so it is not kept.
        await client.ConnectAsync(cancellationToken);
        await Task.WhenAll(
            from pool in client.Map.Pools.Values
            select RunLoggedAsync($"pool '{pool.Name}'", () =>
                StripeCollector.CollectAsync(
                    client.OpenPool(pool.Id),
                    intent => MonitorLog.StripesRemoved(logger, intent, pool.Name),
                    cancellationToken
                )
            )
        );
    }

    private async Task RunLoggedAsync(string what, Func<Task> run)
    {
        try
        {
            await run();
        }
        catch (Exception e)
        {
            // Clients write the intents, so nothing in them may stop a monitor.
            MonitorLog.StripeCleanupFailed(logger, what, e.Message);
        }
    }
}
