using System.Buffers.Binary;

namespace Cairn.Buckets.Index;

/// <summary>
/// Runs transactions on the entries of one key. All of them are in one shard, so a transaction is one read and one
/// conditional write.
/// </summary>
/// <param name="cancelRemoval">
/// Cancels any attempt to remove the bucket, or throws if it has been removed. Null for cleanup.
/// </param>
/// <param name="account">Accounts for a commit to a key in a shard, if a quota applies.</param>
internal sealed class BucketIndex(
    ShardMap map,
    TimeProvider time,
    Func<CancellationToken, Task>? cancelRemoval,
    Func<string, string, KeyTransaction, Task>? account
)
{
    /// <summary>A split takes much less. After this time, a waiting writer assumes that its gateway has died.</summary>
    private static readonly TimeSpan SplitTimeout = TimeSpan.FromMilliseconds(500);

    public ShardMap Map => map;

    /// <summary>
    /// The same index for writes that add nothing that a client can see, and so are allowed in sealed shards.
    /// </summary>
    public BucketIndex ForCleanup => new(map, time, null, account);

    /// <summary>Reads a key's entries, and commits the changes that a function makes, atomically.</summary>
    /// <param name="names">The entries that the function probably needs.</param>
    /// <param name="decide">Can be called several times, so it must have no other effects.</param>
    /// <exception cref="S3Exception">
    /// Nothing was changed. After any other exception, the changes may still be applied.
    /// </exception>
    public async Task<T> RunAsync<T>(
        string key,
        string[] names,
        Func<KeyTransaction, T> decide,
        CancellationToken token
    )
    {
        long? frozenAt = null;
        for (int conflicts = 0; ; )
        {
            (IndexShard shard, KeyTransaction transaction) = await LoadAsync(key, names, token);
            T result = default!;
            try
            {
                result = decide(transaction);
            }
            catch (S3Exception) when (transaction.Missing.Count > 0)
            {
                // The decision was based on an incomplete snapshot.
            }

            if (transaction.Missing.Count > 0)
            {
                names = [.. names.Union(transaction.Missing)];
            }
            else if (!transaction.HasChanges)
            {
                return result;
            }
            else if (shard.IsFrozen(key))
            {
                await Task.Delay(TimeSpan.FromMilliseconds(5), time, token);
                if (time.GetElapsedTime(frozenAt ??= time.GetTimestamp()) > SplitTimeout)
                {
                    await map.EditOnceAsync(shard.Id, () => map.Editor.FinishAsync(shard, token));
                }
            }
            else if (shard.Header.IsSealed && cancelRemoval is not null)
            {
                await cancelRemoval(token);
                await map.TryAsync(shard.Id, shard.Change(static h => h.IsSealed = false), token);
            }
            else if (
                await map.TryAsync(shard.Id, transaction.AddTo(shard.Guard()), CancellationToken.None) is { } committed
            )
            {
                // The write cannot be canceled, or a client could skip the accounting by disconnecting.
                await FollowUpAsync(
                    shard,
                    key,
                    BinaryPrimitives.ReadInt64LittleEndian(committed.Steps[^1].Data.Span),
                    transaction
                );
                return result;
            }
            else if (++conflicts > 2)
            {
                // Many writers of one key would otherwise keep invalidating each other's snapshots.
                int delayMs = Convert.ToInt32(map.Options.NewId()[..4], 16) % (1 << Math.Min(conflicts, 6));
                await Task.Delay(TimeSpan.FromMilliseconds(delayMs), time, token);
            }
        }
    }

    /// <summary>
    /// Runs work whose failure must not fail the request. It is not canceled, because other requests may be waiting for
    /// it.
    /// </summary>
    public async Task DeferOnFailureAsync(string what, Func<CancellationToken, Task> work)
    {
        try
        {
            await work(CancellationToken.None);
        }
        catch (Exception e) when (e is CairnException or S3Exception)
        {
            map.Options.OnDeferred(what, e);
        }
    }

    private async Task<(IndexShard, KeyTransaction)> LoadAsync(string key, string[] names, CancellationToken token)
    {
        string newest = IndexNames.Format(Space.Noncurrent, key);
        bool needsNewest = names.Contains(newest);
        IndexShard shard = await map.ReadAsync(
            key,
            read =>
                _ = needsNewest
                    ? read.GetOmapKeys(names).GetOmapRange(new OmapQuery { Prefix = newest }, 1)
                    : read.GetOmapKeys(names),
            token
        );
        KeyTransaction transaction = new(key);
        Array.ForEach(names, name => transaction.Load(name, default));
        foreach ((string name, ReadOnlyMemory<byte> raw) in shard.Steps[0].Entries)
        {
            transaction.Load(name, raw);
        }

        if (needsNewest && shard.Steps[1].Entries is [var first])
        {
            transaction.Load(newest, first.Value);
            transaction.Load(first.Key, first.Value);
        }

        return (shard, transaction);
    }

    private async Task FollowUpAsync(IndexShard shard, string key, long weight, KeyTransaction committed)
    {
        // Only the write that crosses a step splits the shard. If its gateway dies, the one that crosses the next step
        // does.
        int limit = map.Options.ShardWeight,
            step = limit / 4;
        if (weight > limit && weight / step > (weight - committed.Delta.Weight) / step)
        {
            _ = DeferOnFailureAsync("split an index shard", token =>
                map.EditOnceAsync(shard.Id, () => map.Editor.SplitAsync(key, token))
            );
        }

        if (account is not null)
        {
            await DeferOnFailureAsync("account for a write", _ => account(shard.Id, key, committed));
        }
    }
}
