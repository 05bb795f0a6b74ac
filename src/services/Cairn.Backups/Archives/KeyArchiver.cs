using Cairn.Buckets;
using Cairn.Buckets.Export;
using Cairn.Buckets.Records;

namespace Cairn.Backups.Archives;

/// <summary>The history of a key as it was read, with what is known about the data of its versions.</summary>
/// <param name="Stored">The versions whose data is in the target, by ID.</param>
internal sealed record KeyReading(
    string Key,
    List<VersionDescription> History,
    Dictionary<string, ArchivedVersion> Stored
)
{
    /// <summary>The data of small new versions, by ID.</summary>
    public Dictionary<string, byte[]> Prefetched { get; } = [];
}

/// <summary>Reads the histories of keys, and stores the data that a draft lacks.</summary>
/// <remarks>
/// A version that disappears before its data has been read may have been replaced. Its key is then read again, because
/// leaving the version out would record a deletion that has never happened.
/// </remarks>
/// <param name="onRead">Receives the number of bytes that have been stored of a version.</param>
internal sealed class KeyArchiver(Bucket bucket, ArchiveDraft draft, Action<int> onRead)
{
    /// <summary>The most data that is read ahead for one key, and the size of the reads of larger versions.</summary>
    private const int BufferBytes = 1 << 20;

    private const int MaxReadings = 100;

    private readonly byte[] _buffer = new byte[BufferBytes];

    /// <summary>Reads a key. Several can be read at once, but not while one is being stored.</summary>
    /// <param name="old">The key in the backup that is built on, or null.</param>
    public Task<KeyReading> ReadAsync(string key, ArchivedKey? old, CancellationToken token)
    {
        IEnumerable<ArchivedVersion> inherited = old?.Versions.Where(draft.HasData) ?? [];
        return ReadAsync(key, inherited.ToDictionary(static version => version.Description.Attributes.Id), token);
    }

    /// <summary>Stores the new data of a key, and returns its entry, which has no versions if the key is missing.</summary>
    public async Task<ArchivedKey> StoreAsync(KeyReading reading, CancellationToken token)
    {
        for (int i = 0; i < MaxReadings; i++)
        {
            ArchivedKey? entry = await TryStoreAsync(reading, token);
            if (entry is not null)
            {
                return entry;
            }

            reading = await ReadAsync(reading.Key, reading.Stored, token);
        }

        throw new BackupException(
            ErrorCode.ConcurrentChange,
            $"the key '{reading.Key}' was replaced {MaxReadings} times while it was being read; try again"
        );
    }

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

    private async Task<KeyReading> ReadAsync(
        string key,
        Dictionary<string, ArchivedVersion> stored,
        CancellationToken token
    )
    {
        KeyReading reading = new(key, await bucket.Histories.ReadAsync(key, token), stored);

        long budget = BufferBytes;
        foreach (VersionDescription version in reading.History.Where(version => FindStored(reading, version) is null))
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
        if (!IsConsistent(reading.History))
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
                await draft.AppendAsync(version, part, token);
                remaining -= part.Length;
                onRead(part.Length);
            }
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
        catch (Exception e) when (e is S3Exception or IOException and not BackupException)
        {
            // The data of a deleted version can be collected while it is being read.
            if (await bucket.FindAsync(key, version.Attributes.Id, token) is null)
            {
                return false;
            }

            throw new BackupException(
                ErrorCode.IoError,
                $"cannot read version {version.Attributes.Id} of the key '{key}': {e.Message}",
                e
            );
        }
    }
}
