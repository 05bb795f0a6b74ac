using System.Security.Cryptography;
using Cairn.Backups.Format;
using Cairn.Backups.Stores;

namespace Cairn.Backups.Locking;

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
    public const string RecordFile = "locks";

    private const int PassesPerPeriod = 3;
    private const int MaxRecordBytes = 1024;

    /// <summary>The number of objects whose locks are read to confirm a record.</summary>
    private const int Samples = 3;

    /// <summary>Is called for each object that is locked. Calls can be concurrent.</summary>
    public Action OnStep { get; set; } = static () => { };

    /// <summary>Is called if data that a backup needs has been overwritten or deleted since the previous pass.</summary>
    public Func<Task> OnTamperedAsync { get; set; } = static () => Task.CompletedTask;

    /// <summary>Returns the time between two passes.</summary>
    public static long GetIntervalMs(LockRule rule) => rule.Days * TimeSpan.MillisecondsPerDay / PassesPerPeriod;

    /// <summary>Extends the locks of a chain, and of the objects that all chains need, unless that is not due yet.</summary>
    /// <returns>The time since the older of those two passes began.</returns>
    public async Task<TimeSpan> ExtendIfDueAsync(BackupChain chain, CancellationToken token)
    {
        string chainRecordPath = $"backups/{chain.Id}/{RecordFile}";
        LockRecord shared = await ReadRecordAsync(RecordFile, token);
        LockRecord own = await ReadRecordAsync(chainRecordPath, token);

        // An intruder can write the records, but cannot fake the locks that they claim.
        bool isForged = IsCurrent(own) && !await AreSamplesLockedAsync(chain, own, token);
        if (isForged || !IsCurrent(shared))
        {
            shared = await RunPassAsync(RecordFile, () => ExtendSharedAsync(token), token);
        }

        if (isForged || !IsCurrent(own))
        {
            long previousMs = isForged ? 0 : own.StartedUnixMs;
            own = await RunPassAsync(chainRecordPath, () => ExtendChainAsync(chain, previousMs, token), token);
        }

        long oldestMs = Math.Min(shared.StartedUnixMs, own.StartedUnixMs);
        return TimeSpan.FromMilliseconds(store.Now.ToUnixTimeMilliseconds() - oldestMs);
    }

    private bool IsCurrent(LockRecord record)
    {
        long ageMs = store.Now.ToUnixTimeMilliseconds() - record.StartedUnixMs;
        return rule.Equals(record.Rule) && ageMs >= 0 && ageMs < GetIntervalMs(rule);
    }

    private async Task<LockRecord> RunPassAsync(string recordPath, Func<Task> pass, CancellationToken token)
    {
        LockRecord record = new() { StartedUnixMs = store.Now.ToUnixTimeMilliseconds(), Rule = rule };
        await pass();
        await store.WriteAsync(recordPath, codec.Encode(recordPath, record.ToByteArray()), token);
        return record;
    }

    /// <summary>Returns whether some random objects of the newest backup are locked for as long as a record claims.</summary>
    private async Task<bool> AreSamplesLockedAsync(BackupChain chain, LockRecord record, CancellationToken token)
    {
        DataFile[] needed = await ListNeededByNewestAsync(chain, token);
        if (needed.Length == 0)
        {
            return true;
        }

        DateTimeOffset claimed = DateTimeOffset.FromUnixTimeMilliseconds(record.StartedUnixMs).AddDays(rule.Days);
        foreach (DataFile file in RandomNumberGenerator.GetItems<DataFile>(needed, Samples))
        {
            if (!await store.IsLockedAsync($"data/{chain.Id}/{file.Owner}/{file.Name}", claimed, token))
            {
                return false;
            }
        }

        return true;
    }

    private static async Task<DataFile[]> ListNeededByNewestAsync(BackupChain chain, CancellationToken token)
    {
        ChainState state = await chain.ReadStateAsync(token);
        string? newest = state.GetNames(ChainState.Manifest).Max(StringComparer.Ordinal);
        if (newest is null)
        {
            return [];
        }

        try
        {
            ChainReferences references = new();
            references.AddManifest(newest, await chain.ReadManifestAsync(newest, token));
            return [.. references.Needed];
        }
        catch (BackupException e) when (e.Code == ErrorCode.DataCorrupt)
        {
            // The next check reports the damage.
            return [];
        }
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

    /// <param name="previousMs">When the previous pass began.</param>
    private async Task ExtendChainAsync(BackupChain chain, long previousMs, CancellationToken token)
    {
        (ChainState state, ChainReferences references) = await chain.ReadReferencesAsync(token);
        LockSelection selection = new(state, references);

        bool hasTamperedData = false;
        await LockAsync($"backups/{chain.Id}/", selection.SelectRecords, token);
        await LockAsync($"data/{chain.Id}/", SelectData, token);
        if (hasTamperedData)
        {
            await OnTamperedAsync();
        }

        StoredVersion[] SelectData(StoredVersion[] versions)
        {
            StoredVersion[] selected = selection.SelectData(versions);
            bool isReplaced = selected.Length > 1 && versions[0].ETag != versions[1].ETag;
            hasTamperedData |= isReplaced && versions[0].Written.ToUnixTimeMilliseconds() >= previousMs;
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
