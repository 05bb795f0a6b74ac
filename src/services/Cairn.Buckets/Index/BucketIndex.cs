using System.Buffers.Binary;
using Cairn.Buckets.Events;
using Cairn.Common;

namespace Cairn.Buckets.Index;

/// <summary>
/// Runs transactions on the entries of one key. All of them are in one shard, so a transaction is one read and one
/// conditional write.
/// </summary>
/// <remarks>
/// The write compares the shard's header and the entries that were read. If any of them has changed, the transaction
/// starts again. A crash therefore leaves either all of a transaction's changes or none.
/// </remarks>
/// <param name="cancelRemoval">
/// Cancels any attempt to remove the bucket, or throws if it has been removed. Null for cleanup.
/// </param>
/// <param name="account">Accounts for a commit to a key in a shard, if a quota applies.</param>
/// <param name="confirm">See <see cref="WithConfirmation"/>.</param>
internal sealed class BucketIndex(
    ShardMap map,
    TimeProvider time,
    Func<CancellationToken, Task>? cancelRemoval,
    Func<string, string, KeyTransaction, Task>? account,
    Func<CancellationToken, Task>? confirm = null
)
{
    /// <summary>The number of conflicts after which a transaction is still repeated without a delay.</summary>
    private const int ImmediateRetries = 2;

    /// <summary>The delay after a conflict is less than 2 to this power, in milliseconds.</summary>
    private const int MaxBackoffExponent = 6;

    private static readonly TimeSpan SplitPollInterval = TimeSpan.FromMilliseconds(5);

    /// <summary>
    /// The time after which a waiting writer assumes that the gateway that began a split has died. A split normally
    /// takes much less.
    /// </summary>
    private static readonly TimeSpan SplitTimeout = TimeSpan.FromMilliseconds(500);

    public ShardMap Map => map;

    /// <summary>
    /// The same index for writes that add nothing that a client can see, and so are allowed in sealed shards.
    /// </summary>
    public BucketIndex ForCleanup => new(map, time, cancelRemoval: null, account, confirm);

    /// <summary>Returns the same index with a check that runs just before each write, and throws to prevent it.</summary>
    public BucketIndex WithConfirmation(Func<CancellationToken, Task> check) =>
        new(map, time, cancelRemoval, account, check);

    /// <summary>Reads a key's entries, and commits the changes that a function makes, atomically.</summary>
    /// <remarks>
    /// Each attempt reads a snapshot from the shard (part of the index) that owns the key, runs the function on it, and
    /// writes the changes on the condition that nothing it has read has changed. Any obstacle starts a new attempt.
    /// </remarks>
    /// <param name="entryNames">The entries that the function probably needs.</param>
    /// <param name="decide">Can be called several times, so it must have no other effects.</param>
    /// <returns>The result of the last call of the function.</returns>
    /// <exception cref="S3Exception">
    /// Nothing was changed. After any other exception, the changes may still be applied.
    /// </exception>
    public async Task<T> RunAsync<T>(
        string key,
        string[] entryNames,
        Func<KeyTransaction, T> decide,
        CancellationToken token
    )
    {
        long? waitingForSplitSince = null;
        int conflicts = 0;
        using KeyTurns.Turn turn = new(map.Turns, key);
        await turn.TakeIfContendedAsync(token);
        while (true)
        {
            (IndexShard shard, KeyTransaction transaction) = await LoadAsync(key, entryNames, token);
            T result = DecideOnSnapshot(transaction, decide);
            if (shard.Header.IsFollowed && transaction.ChangesVersions)
            {
                transaction.RecordChange(shard.Header.ChangeGeneration);
            }

            // The function has asked for entries that were not read, so it runs again on a larger snapshot.
            if (transaction.Missing.Count > 0)
            {
                entryNames = [.. entryNames.Union(transaction.Missing)];
                continue;
            }

            if (!transaction.HasChanges)
            {
                return result;
            }

            // The key is read-only while a split copies it to another shard.
            if (shard.IsFrozen(key))
            {
                waitingForSplitSince = await WaitForSplitAsync(shard, waitingForSplitSince, token);
                continue;
            }

            // A seal means that the bucket is being removed, and a client's write cancels that removal. Cleanup writes
            // (see ForCleanup) have a null cancelRemoval, and proceed with the seal in place.
            if (shard.Header.IsSealed && cancelRemoval is not null)
            {
                await cancelRemoval(token);
                await TryUnsealAsync(shard, token);
                continue;
            }

            await ConfirmAsync(token);
            OperationResult? committed = await TryCommitAsync(shard, transaction);
            if (committed is not null)
            {
                turn.Dispose();

                // The write may have waited for the shard's PG, and been applied to an older state of the shard.
                map.RequireUsable(shard);
                await RunPostCommitWorkAsync(shard, key, transaction, committed);
                return result;
            }

            // Another writer has changed the shard or the entries since they were read.
            conflicts++;
            await turn.TakeAsync(token);
            await BackOffAsync(conflicts, token);
        }
    }

    /// <summary>Like <see cref="RunAsync"/>, for a change that has no result.</summary>
    public Task UpdateAsync(string key, string[] entryNames, Action<KeyTransaction> change, CancellationToken token)
    {
        return RunAsync(key, entryNames, Apply, token);

        bool Apply(KeyTransaction entries)
        {
            change(entries);
            return true;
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
        catch (Exception e) when (e is CairnException or S3Exception or InvariantException)
        {
            map.Options.OnDeferred(what, e);
        }
    }

    /// <summary>Runs a decision. Its result is meaningless if the transaction then has missing entries.</summary>
    private static T DecideOnSnapshot<T>(KeyTransaction transaction, Func<KeyTransaction, T> decide)
    {
        try
        {
            return decide(transaction);
        }
        catch (S3Exception) when (transaction.Missing.Count > 0)
        {
            // The refusal was based on an incomplete snapshot, so the caller will repeat the decision.
            return default!;
        }
    }

    /// <summary>Returns the weight of a shard after a commit, whose last step reports it.</summary>
    private static long GetNewWeight(OperationResult committed) =>
        BinaryPrimitives.ReadInt64LittleEndian(committed.Steps[^1].Data.Span);

    /// <summary>Reads the shard that owns a key, and a snapshot of the named entries.</summary>
    private async Task<(IndexShard, KeyTransaction)> LoadAsync(string key, string[] entryNames, CancellationToken token)
    {
        // Without this entry in the first snapshot, each write to a followed bucket would need a second read.
        if (map.WasFollowed)
        {
            entryNames = [.. entryNames.Union([IndexNames.Format(Space.Change, key)])];
        }

        SnapshotQuery query = new(key, entryNames);
        IndexShard shard = await map.ReadAsync(key, query.AddSteps, token);

        Invariant.Require(
            shard.EndsAfter(key) && !shard.IsRetired,
            $"key '{key}' was read from the index shard '{shard.Id}', which does not own it"
        );

        map.WasFollowed = shard.Header.IsFollowed;
        KeyTransaction transaction = query.CreateSnapshot(shard.Steps);
        transaction.EventEra = shard.Header.EventEra;
        return (shard, transaction);
    }

    private Task ConfirmAsync(CancellationToken token) => confirm?.Invoke(token) ?? Task.CompletedTask;

    private Task<OperationResult?> TryUnsealAsync(IndexShard shard, CancellationToken token) =>
        map.TryAsync(shard.Id, shard.Change(static header => header.IsSealed = false), token);

    /// <returns>Null if the shard's header or one of the entries has changed since it was read.</returns>
    private async Task<OperationResult?> TryCommitAsync(IndexShard shard, KeyTransaction transaction)
    {
        // The write cannot be canceled, or a client could skip the quota accounting by disconnecting.
        ObjectOperation write = transaction.AddTo(shard.Guard());
        try
        {
            return await map.TryAsync(shard.Id, write, CancellationToken.None);
        }
        catch (NoSpaceException) when (transaction.Events is not null && transaction.Delta.Objects < 0)
        {
            return await TryCommitWithoutEventsAsync(shard, transaction);
        }
        catch (NoSpaceException) when (transaction.Delta.Objects < 0)
        {
            if (!transaction.TryOmitChangeRecord())
            {
                throw;
            }
        }

        // A full cluster must still allow deletions, even if it has no room to record them for the followers.
        await new FeedEditor(map).InvalidateAsync(CancellationToken.None);
        return await map.TryAsync(shard.Id, transaction.AddTo(shard.Guard()), CancellationToken.None);
    }

    /// <summary>Commits a deletion in a full cluster that has no room for its events, and reports their loss.</summary>
    private async Task<OperationResult?> TryCommitWithoutEventsAsync(IndexShard shard, KeyTransaction transaction)
    {
        EventBatch omitted = transaction.OmitEvents();
        OperationResult? committed = await TryCommitAsync(shard, transaction);
        if (committed is not null)
        {
            map.Options.EventListener?.OnOmitted(omitted);
        }

        return committed;
    }

    /// <summary>Waits briefly for a split, and finishes the split if the transaction has waited for too long.</summary>
    /// <param name="frozenAt">The result of the transaction's previous call, or null if this is the first.</param>
    /// <returns>The timestamp from which the timeout is measured.</returns>
    private async Task<long> WaitForSplitAsync(IndexShard shard, long? frozenAt, CancellationToken token)
    {
        await Task.Delay(SplitPollInterval, time, token);

        long since = frozenAt ?? time.GetTimestamp();
        if (time.GetElapsedTime(since) > SplitTimeout)
        {
            await map.EditOnceAsync(shard.Id, () => map.Editor.UnfreezeAsync(shard, token));
        }

        return since;
    }

    /// <summary>
    /// Waits for a random time after repeated conflicts. The writers of one key in several gateways would otherwise keep
    /// invalidating each other's snapshots.
    /// </summary>
    private Task BackOffAsync(int conflicts, CancellationToken token)
    {
        if (conflicts <= ImmediateRetries)
        {
            return Task.CompletedTask;
        }

        int random = Convert.ToInt32(map.Options.NewId()[..4], fromBase: 16);
        int limitMs = 1 << Math.Min(conflicts, MaxBackoffExponent);
        return Task.Delay(TimeSpan.FromMilliseconds(random % limitMs), time, token);
    }

    /// <summary>
    /// Starts a split in the background if a commit has made its shard too heavy, and accounts for the commit.
    /// </summary>
    private async Task RunPostCommitWorkAsync(
        IndexShard shard,
        string key,
        KeyTransaction committed,
        OperationResult reply
    )
    {
        if (committed.Events is not null)
        {
            map.Options.EventListener?.OnRecorded(committed.Events);
        }

        if (ShouldSplit(GetNewWeight(reply), committed))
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

    private bool ShouldSplit(long newWeight, KeyTransaction committed)
    {
        int limit = map.Options.ShardWeight;
        if (newWeight <= limit)
        {
            return false;
        }

        // Only a write that crosses a multiple of a quarter of the limit splits the shard. If its gateway dies, the
        // write that crosses the next multiple does.
        int quarter = limit / 4;
        long oldWeight = newWeight - committed.Delta.Weight;
        return newWeight / quarter > oldWeight / quarter;
    }

    /// <summary>Reads the named entries of a key, and turns the results into a snapshot.</summary>
    private sealed class SnapshotQuery(string key, string[] entryNames)
    {
        // These are the positions of the steps that AddSteps adds.
        private const int NamedEntriesStep = 0;
        private const int NewestNoncurrentStep = 1;

        /// <summary>
        /// A caller cannot know the name of the newest noncurrent version, so it asks for this alias: the prefix of all
        /// noncurrent versions. The newest is the first entry with that prefix.
        /// </summary>
        private readonly string _newestAlias = IndexNames.Format(Space.Noncurrent, key);

        private bool NeedsNewest => entryNames.Contains(_newestAlias);

        public void AddSteps(ObjectOperation read)
        {
            read.GetOmapKeys(entryNames);
            if (NeedsNewest)
            {
                read.GetOmapRange(new OmapQuery { Prefix = _newestAlias }, max: 1);
            }
        }

        /// <summary>Starts a transaction that knows the value or the absence of each named entry.</summary>
        public KeyTransaction CreateSnapshot(IReadOnlyList<StepOutput> results)
        {
            // The read omits the entries that do not exist. So every name is first loaded as empty, which means absent,
            // and the second loop overwrites those that were found. The results are in the order in which AddSteps
            // added the steps.
            KeyTransaction transaction = new(key);
            foreach (string name in entryNames)
            {
                transaction.Load(name, ReadOnlyMemory<byte>.Empty);
            }

            foreach ((string name, ReadOnlyMemory<byte> raw) in results[NamedEntriesStep].Entries)
            {
                transaction.Load(name, raw);
            }

            // The caller may also have asked for the newest noncurrent version, which is the one just before the
            // latest.
            if (NeedsNewest)
            {
                LoadNewestNoncurrent(transaction, page: results[NewestNoncurrentStep]);
            }

            return transaction;
        }

        /// <summary>
        /// Loads the newest noncurrent version, if the page has one, under both its alias and its real name.
        /// </summary>
        private void LoadNewestNoncurrent(KeyTransaction transaction, StepOutput page)
        {
            if (page.Entries is [var newest])
            {
                transaction.Load(_newestAlias, newest.Value);
                transaction.Load(newest.Key, newest.Value);
            }
        }
    }
}
