using Cairn.Backups.Format;
using Cairn.Backups.Stores;

namespace Cairn.Backups.Locking;

/// <summary>What is known about the locks of a chain.</summary>
/// <param name="Age">The time since they were last extended.</param>
/// <param name="HasTamperedData">Whether the extension has found needed data that was overwritten or deleted.</param>
internal sealed record LockState(TimeSpan Age, bool HasTamperedData);

/// <summary>
/// Extends the object locks of everything that the retained backups need. A bucket locks an object only for its default
/// retention, but new backups keep sharing old objects.
/// </summary>
/// <remarks>
/// A pass locks each needed object for a whole period, and is due again after a third of it. It ends by recording its
/// start in the target, so after a kill it is still due. All times are those of the bucket's clock, because nobody can
/// shorten a lock that a wrong clock has set.
/// </remarks>
internal sealed class LockKeeper(IVersionedStore store, BackupObjectCodec codec, LockRule rule)
{
    private const string RecordFile = "locks";
    private const int PassesPerPeriod = 3;
    private const int MaxRecordBytes = 1024;

    /// <summary>Is called for each object that is locked. Calls can be concurrent.</summary>
    public Action OnStep { get; set; } = static () => { };

    /// <summary>Returns the time between two passes, or 0 for a target without locks.</summary>
    public static long GetIntervalMs(LockRule? rule) => (rule?.Days ?? 0) * TimeSpan.MillisecondsPerDay / PassesPerPeriod;

    /// <summary>Extends the locks of a chain, and of the objects that all chains need, unless that is not due yet.</summary>
    public async Task<LockState> ExtendIfDueAsync(BackupChain chain, CancellationToken token)
    {
        bool hasTamperedData = false;
        TimeSpan sharedAge = await RunIfDueAsync(RecordFile, () => ExtendSharedAsync(token), token);
        TimeSpan chainAge = await RunIfDueAsync($"backups/{chain.Id}/{RecordFile}", ExtendAndNoteAsync, token);

        return new LockState(chainAge > sharedAge ? chainAge : sharedAge, hasTamperedData);

        async Task ExtendAndNoteAsync() => hasTamperedData = await ExtendChainAsync(chain, token);
    }

    /// <returns>The time since the last pass began.</returns>
    private async Task<TimeSpan> RunIfDueAsync(string recordPath, Func<Task> pass, CancellationToken token)
    {
        LockRecord last = await ReadRecordAsync(recordPath, token);
        long startedMs = store.Now.ToUnixTimeMilliseconds();

        // A record from the future is forged.
        long ageMs = startedMs - last.StartedUnixMs;
        bool isCurrent = rule.Equals(last.Rule) && ageMs >= 0 && ageMs < GetIntervalMs(rule);
        if (isCurrent)
        {
            return TimeSpan.FromMilliseconds(ageMs);
        }

        await pass();

        LockRecord record = new() { StartedUnixMs = startedMs, Rule = rule };
        await store.WriteAsync(recordPath, codec.Encode(recordPath, record.ToByteArray()), token);
        return TimeSpan.FromMilliseconds(store.Now.ToUnixTimeMilliseconds() - startedMs);
    }

    /// <summary>Returns an empty record if the stored one is missing or damaged, which makes a pass due.</summary>
    private async Task<LockRecord> ReadRecordAsync(string path, CancellationToken token)
    {
        byte[]? stored = await store.ReadAsync(path, token);
        byte[]? content = stored is null ? null : codec.TryDecode(path, stored, MaxRecordBytes);
        try
        {
            return LockRecord.Parser.ParseFrom(content ?? []);
        }
        catch (InvalidProtocolBufferException)
        {
            return new LockRecord();
        }
    }

    /// <summary>Locks the header, and the descriptions of the cluster that have not expired.</summary>
    private async Task ExtendSharedAsync(CancellationToken token)
    {
        await LockAsync(BackupRepository.Header, static versions => versions, token);
        await LockAsync("clusters/", static versions => versions[0].IsDeleteMarker ? [] : versions, token);
    }

    /// <returns>Whether data that a backup needs has been overwritten or deleted.</returns>
    private async Task<bool> ExtendChainAsync(BackupChain chain, CancellationToken token)
    {
        (ChainState state, ChainReferences references) = await chain.ReadReferencesAsync(token);
        LockSelection selection = new(state, references);

        bool hasTamperedData = false;
        await LockAsync($"backups/{chain.Id}/", selection.SelectRecords, token);
        await LockAsync($"data/{chain.Id}/", SelectData, token);
        return hasTamperedData;

        StoredVersion[] SelectData(StoredVersion[] versions)
        {
            StoredVersion[] selected = selection.SelectData(versions);
            hasTamperedData |= selected.Length > 1 && versions[0].ETag != versions[1].ETag;
            return selected;
        }
    }

    /// <param name="select">Selects the versions to lock among those of one object.</param>
    private Task LockAsync(string prefix, Func<StoredVersion[], StoredVersion[]> select, CancellationToken token)
    {
        IAsyncEnumerable<StoredVersion> selected = store
            .ListVersionsAsync(prefix, token)
            .SelectMany(versions => select(versions).AsEnumerable())
            .Where(static version => !version.IsDeleteMarker);
        return Concurrency.ForEachAsync(selected, BackupChain.MaxRequests, LockVersionAsync, token);

        async Task LockVersionAsync(StoredVersion version)
        {
            await store.LockAsync(version, rule, store.Now + TimeSpan.FromDays(rule.Days), token);
            OnStep();
        }
    }
}
