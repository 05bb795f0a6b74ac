using System.Collections.Immutable;

namespace Cairn.Buckets.Catalog;

/// <summary>
/// The four mirrors of the catalog. A change is acknowledged once it is in three of them, so the newer of any two has
/// every change that has been acknowledged. That does not depend on any clock.
/// </summary>
internal sealed class CatalogMirrors(CairnClient client, PoolContext pool)
{
    /// <summary>
    /// The numbers in these names were chosen for their hashes. From 2 PGs on, two mirrors are outside the catalog's PG,
    /// which reads need. From 4 on, all mirrors are in different PGs, which changes need. From 8 on, none is in the
    /// catalog's PG.
    /// </summary>
    public static readonly ImmutableArray<string> Names =
    [
        "catalog.mirror.1",
        "catalog.mirror.4",
        "catalog.mirror.5",
        "catalog.mirror.6",
    ];

    private const int WriteQuorum = 3;
    private const int ReadQuorum = 2;

    /// <summary>The time for which a change waits for the last mirror, because a command exits after its change.</summary>
    private static readonly TimeSpan LastMirrorDelay = TimeSpan.FromMilliseconds(50);

    private static readonly TimeSpan RepairInterval = TimeSpan.FromSeconds(4);

    private readonly CatalogMirror[] _mirrors = [.. Names.Select(name => new CatalogMirror(client, pool, name))];

    /// <summary>Waits until no reader of the mirrors can miss a change that the catalog had before this call.</summary>
    /// <exception cref="CairnException">Two mirrors cannot be updated.</exception>
    public async Task UpdateAsync(CancellationToken token)
    {
        List<Task> pending = [.. _mirrors.Select(static mirror => mirror.UpdateAsync())];
        int updated = 0;
        while (updated < WriteQuorum)
        {
            Task ended = await Task.WhenAny(pending).WaitAsync(token);
            pending.Remove(ended);
            if (ended.IsCompletedSuccessfully)
            {
                updated++;
            }
            else if (updated + pending.Count < WriteQuorum)
            {
                await ThrowUnacknowledgedAsync(ended);
            }
        }

        await Task.WhenAll(pending)
            .WaitAsync(LastMirrorDelay, client.Time, token)
            .ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing | ConfigureAwaitOptions.ContinueOnCapturedContext);
    }

    /// <summary>Runs a read on all mirrors, and returns the newer of the first two results.</summary>
    /// <param name="read">An operation from <see cref="CatalogLog.CreateHeadRead"/>.</param>
    /// <param name="token">The caller must cancel it afterward, which ends the reads that are still waiting.</param>
    /// <returns>Null if fewer than two mirrors are usable.</returns>
    public async Task<CatalogReading?> TryReadAsync(ObjectOperation read, CancellationToken token)
    {
        List<Task<CatalogReading?>> pending = [.. _mirrors.Select(mirror => mirror.TryReadAsync(read, token))];
        List<CatalogReading> readings = [];
        while (readings.Count < ReadQuorum)
        {
            if (readings.Count + pending.Count < ReadQuorum)
            {
                return null;
            }

            // A mirror that fails is skipped. Its repair meets the same failure, and reports it.
            Task<CatalogReading?> ended = await Task.WhenAny(pending);
            pending.Remove(ended);
            CatalogReading? reading = ended.IsCompletedSuccessfully ? await ended : null;
            if (reading is not null)
            {
                readings.Add(reading);
            }
        }

        return readings.MaxBy(static reading => reading.Position, StringComparer.Ordinal);
    }

    /// <summary>Updates each mirror every few seconds, independently of the others, until the token is canceled.</summary>
    public Task RepairContinuouslyAsync(Action<string, Exception> onFailure, CancellationToken token) =>
        Task.WhenAll(_mirrors.Select(mirror => RepairContinuouslyAsync(mirror, onFailure, token)));

    private static async Task ThrowUnacknowledgedAsync(Task failedUpdate)
    {
        try
        {
            await failedUpdate;
        }
        catch (CairnException e)
        {
            throw new CairnException(
                CairnStatus.OutcomeUnknown,
                $"cannot update the mirrors of the S3 catalog, so the change may not be in effect: {e.Message}",
                e
            );
        }
    }

    private async Task RepairContinuouslyAsync(
        CatalogMirror mirror,
        Action<string, Exception> onFailure,
        CancellationToken token
    )
    {
        while (true)
        {
            try
            {
                await mirror.UpdateAsync().WaitAsync(token);
            }
            catch (Exception e) when (!token.IsCancellationRequested)
            {
                onFailure("update a mirror of the catalog", e);
            }

            await Task.Delay(RepairInterval, client.Time, token);
        }
    }
}
