using Cairn.Backups.Format;
using Cairn.Buckets;
using Cairn.Buckets.Export;
using Cairn.Buckets.Records;

namespace Cairn.Backups.Archives;

/// <summary>The history of a key as it was read, with what is known about the data of its versions.</summary>
/// <param name="History">Null if it was too long for a batch, or could not be read.</param>
/// <param name="Stored">The versions whose data is in the target, by ID.</param>
internal sealed record KeyReading(
    string Key,
    List<VersionDescription>? History,
    Dictionary<string, ArchivedVersion> Stored
)
{
    /// <summary>The versions of the backup that is built on whose data can be inherited, oldest first.</summary>
    public ArchivedVersion[] Inherited { get; init; } = [];

    /// <summary>The data of small new versions, by ID.</summary>
    public Dictionary<string, byte[]> Prefetched { get; } = [];
}

/// <summary>Reads the histories of keys, and stores the data that a draft lacks.</summary>
/// <remarks>
/// A version that disappears before its data has been read may have been replaced. Its key is then read again, because
/// leaving the version out would record a deletion that has never happened. A key that cannot be read keeps its
/// earlier state, so that it does not stop the backups of all others.
/// </remarks>
/// <param name="onRead">Receives the number of bytes that have been stored of a version.</param>
internal sealed class KeyArchiver(
    Bucket bucket,
    ArchiveDraft draft,
    ArchiveOptions options,
    OmittedKeys omitted,
    Action<int> onRead
)
{
    /// <summary>The most data that is read ahead for one key, and the size of the reads of larger versions.</summary>
    private const int BufferBytes = 1 << 20;

    private const int MaxReadings = 100;

    private const string TooLong = "it has too many versions";

    /// <summary>A page with one key needs a few bytes besides it.</summary>
    private const int MaxEntryBytes = SegmentMap.Bytes - 1024;

    private readonly byte[] _buffer = new byte[BufferBytes];

    /// <summary>Reads a key. Several can be read at once, but not while one is being stored.</summary>
    /// <param name="old">The key in the backup that is built on, or null.</param>
    public async Task<KeyReading> ReadAsync(string key, ArchivedKey? old, CancellationToken token)
    {
        ArchivedVersion[] inherited = [.. old?.Versions.Where(draft.HasData) ?? []];
        var stored = inherited.ToDictionary(static version => version.Description.Attributes.Id);
        KeyReading unread = new(key, History: null, stored) { Inherited = inherited };
        try
        {
            return await ReadHistoryAsync(unread, options.MaxHistoryBytes / ArchiveMerger.BatchKeys, token);
        }
        catch (UnreadableKeyException)
        {
            // The key is read again by itself, and with the whole limit, when it is stored.
            return unread;
        }
    }

    /// <summary>Stores the new data of a key, and returns its entry, which has no versions if the key is missing.</summary>
    public async Task<ArchivedKey> StoreAsync(KeyReading reading, CancellationToken token)
    {
        try
        {
            return await StorePresentStateAsync(reading, token);
        }
        catch (UnreadableKeyException e)
        {
            await omitted.AddAsync(reading.Key, e.Message, token);
            return new ArchivedKey { Key = reading.Key, Versions = { reading.Inherited } };
        }
    }

    /// <summary>A missing capability is not the fault of one key, so it fails the backup.</summary>
    private static bool IsReadFailure(Exception failure) =>
        failure is S3Exception or IOException
        && failure is not (BackupException or CairnException { Status: CairnStatus.PermissionDenied });

    private static ArchivedVersion? FindStored(KeyReading reading, VersionDescription version)
    {
        ArchivedVersion? stored = reading.Stored.GetValueOrDefault(version.Attributes.Id);
        bool hasSameData =
            stored?.Description.Attributes.Etag == version.Attributes.Etag
            && stored.Description.Parts.Equals(version.Parts);
        return hasSameData ? stored : null;
    }

    /// <summary>A long history takes several reads, between which a version can move or be replaced.</summary>
    private static bool IsConsistent(List<VersionDescription> history) =>
        history.DistinctBy(static version => version.Attributes.Id).Count() == history.Count
        && history.Count(static version => version.Attributes.IsNull) <= 1;

    private async Task<ArchivedKey> StorePresentStateAsync(KeyReading reading, CancellationToken token)
    {
        for (int i = 0; i < MaxReadings; i++)
        {
            ArchivedKey? entry = await TryStoreAsync(reading, token);
            if (entry is not null)
            {
                return entry.CalculateSize() <= MaxEntryBytes ? entry : throw new UnreadableKeyException(TooLong);
            }

            reading = await ReadHistoryAsync(reading, options.MaxHistoryBytes, token);
        }

        throw new UnreadableKeyException($"it was replaced {MaxReadings} times while it was being read");
    }

    private async Task<KeyReading> ReadHistoryAsync(KeyReading previous, int maxBytes, CancellationToken token)
    {
        string key = previous.Key;
        List<VersionDescription> history;
        try
        {
            history = await bucket.Histories.TryReadAsync(key, maxBytes, token)
                ?? throw new UnreadableKeyException(TooLong);
        }
        catch (Exception e) when (IsReadFailure(e))
        {
            throw new UnreadableKeyException($"its versions cannot be listed: {e.Message}");
        }

        KeyReading reading = new(key, history, previous.Stored) { Inherited = previous.Inherited };

        long budget = BufferBytes;
        foreach (VersionDescription version in history.Where(version => FindStored(reading, version) is null))
        {
            long size = KeyHistories.GetStoredSize(version);
            if (size == 0 || size > budget)
            {
                continue;
            }

            budget -= size;
            byte[] data = new byte[size];
            if (await TryReadDataAsync(key, version, stream => stream.ReadExactlyAsync(data, token).AsTask(), token))
            {
                reading.Prefetched[version.Attributes.Id] = data;
            }
        }

        return reading;
    }

    /// <returns>Null if the key must be read again.</returns>
    private async Task<ArchivedKey?> TryStoreAsync(KeyReading reading, CancellationToken token)
    {
        if (reading.History is null || !IsConsistent(reading.History))
        {
            return null;
        }

        ArchivedKey entry = new() { Key = reading.Key };
        foreach (VersionDescription description in reading.History)
        {
            ArchivedVersion version = new() { Description = description };
            if (!await TryAddDataAsync(reading, version, token))
            {
                return null;
            }

            reading.Stored[description.Attributes.Id] = version;
            entry.Versions.Add(version);
        }

        return entry;
    }

    private async Task<bool> TryAddDataAsync(KeyReading reading, ArchivedVersion version, CancellationToken token)
    {
        ArchivedVersion? stored = FindStored(reading, version.Description);
        if (stored is not null)
        {
            version.Extents.AddRange(stored.Extents);
            return true;
        }

        if (reading.Prefetched.TryGetValue(version.Description.Attributes.Id, out byte[]? data))
        {
            await draft.AppendAsync(version, data, token);
            onRead(data.Length);
            return true;
        }

        long remaining = KeyHistories.GetStoredSize(version.Description);
        return remaining == 0 || await TryReadDataAsync(reading.Key, version.Description, CopyAsync, token);

        async Task CopyAsync(Stream source)
        {
            while (remaining > 0)
            {
                Memory<byte> part = _buffer.AsMemory(0, (int)Math.Min(remaining, BufferBytes));
                await source.ReadExactlyAsync(part, token);
                await AppendAsync(version, part, token);
                remaining -= part.Length;
                onRead(part.Length);
            }
        }
    }

    /// <summary>A failure of the target must end the backup, so it may not look like one of the bucket.</summary>
    private async Task AppendAsync(ArchivedVersion version, ReadOnlyMemory<byte> data, CancellationToken token)
    {
        try
        {
            await draft.AppendAsync(version, data, token);
        }
        catch (Exception e) when (IsReadFailure(e))
        {
            throw new BackupException(ErrorCode.IoError, e.Message, e);
        }
    }

    /// <returns>False if the version has been deleted.</returns>
    private async Task<bool> TryReadDataAsync(
        string key,
        VersionDescription version,
        Func<Stream, Task> read,
        CancellationToken token
    )
    {
        try
        {
            await using Stream? data = await bucket.Histories.OpenAsync(key, version.Attributes.Id, token);
            if (data is null)
            {
                return false;
            }

            await read(data);
            return true;
        }
        catch (Exception e) when (IsReadFailure(e))
        {
            // The data of a deleted version can be collected while it is being read.
            if (await bucket.FindAsync(key, version.Attributes.Id, token) is null)
            {
                return false;
            }

            throw new UnreadableKeyException($"version {version.Attributes.Id} cannot be read: {e.Message}");
        }
    }

    private sealed class UnreadableKeyException(string reason) : Exception(reason);
}
