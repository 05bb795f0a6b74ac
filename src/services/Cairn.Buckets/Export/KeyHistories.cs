using System.Runtime.CompilerServices;
using Cairn.Buckets.Data;
using Cairn.Buckets.Index;

namespace Cairn.Buckets.Export;

/// <summary>Exports and imports the versions of keys, with their IDs, times and all attributes.</summary>
/// <remarks>
/// The data of SSE-C and SSE-S3 is transferred as it is stored, so it stays encrypted and compressed, and no key is
/// needed. Clients can read an imported SSE-S3 version only if the gateways have the master key that its attributes
/// name. Other data is transferred uncompressed, and an import compresses it if the bucket has compression.
/// </remarks>
public readonly struct KeyHistories(Bucket bucket)
{
    private const int PageEntries = 1000;

    /// <summary>Most keys have few versions, and the cursor reads larger batches for those that have more.</summary>
    private const int FirstVersions = 16;

    /// <summary>Returns the number of bytes that <see cref="OpenAsync"/> returns for a version.</summary>
    public static long GetStoredSize(VersionDescription version) => version.Parts.Sum(GetStoredSize);

    /// <summary>Compares keys in the order of listings, which is that of their UTF-8 bytes.</summary>
    public static int CompareKeys(string a, string b) => IndexNames.Compare(a, b);

    /// <summary>Lists the keys that have a version or a delete marker, in the order of their UTF-8 bytes.</summary>
    /// <param name="after">The key to start after, or empty.</param>
    public async IAsyncEnumerable<string> ListKeysAsync(string after, [EnumeratorCancellation] CancellationToken token)
    {
        Space[] spaces = [Space.Current, Space.Marker];
        IndexCursor cursor = new(bucket.Index.Map, spaces, prefix: "", IndexNames.After(after), PageEntries);
        string previous = after;
        while (await cursor.NextAsync(token) is IndexItem item)
        {
            // A key appears again if its latest version is deleted between two reads.
            if (item.Key != previous)
            {
                previous = item.Key;
                yield return item.Key;
            }
        }
    }

    /// <summary>Returns the versions and delete markers of a key, oldest first. A missing key has none.</summary>
    public async Task<List<VersionDescription>> ReadAsync(string key, CancellationToken token) =>
        (await TryReadAsync(key, long.MaxValue, token))!;

    /// <summary>Like <see cref="ReadAsync"/>, but returns null as soon as the encoded descriptions exceed a size.</summary>
    public async Task<List<VersionDescription>?> TryReadAsync(string key, long maxBytes, CancellationToken token)
    {
        long bytes = 0;
        Space[] spaces = [Space.Current, Space.Marker, Space.Noncurrent];
        string prefix = IndexNames.FormatPosition(key, suffix: "");
        IndexCursor cursor = new(bucket.Index.Map, spaces, prefix, after: prefix, FirstVersions);
        List<VersionDescription> versions = [];
        while (await cursor.NextAsync(token) is IndexItem item)
        {
            VersionDescription version = await DescribeAsync(item.Entry.Object, token);
            bytes += version.CalculateSize();
            if (bytes > maxBytes)
            {
                return null;
            }

            versions.Add(version);
        }

        versions.Reverse();
        return versions;
    }

    /// <summary>Opens the stored data of a version. The stream must be read and disposed asynchronously.</summary>
    /// <param name="id">The ID in the version's attributes, which is not "null" even for the null version.</param>
    /// <returns>Null if the version has been deleted.</returns>
    public async Task<Stream?> OpenAsync(string key, string id, CancellationToken token)
    {
        ObjectRecord? version = await bucket.FindAsync(key, id, token);
        if (version is not { IsDeleteMarker: false })
        {
            return null;
        }

        IReadOnlyList<Blob> blobs = await bucket.GetBlobsAsync(version.Content, token);
        return Open([.. blobs.Select(GetTransferredForm)], cipherKey: null, token);
    }

    /// <summary>Like <see cref="OpenAsync"/>, but returns the data as clients see it.</summary>
    /// <param name="cipherKey">The master key or the customer's key, or null if the version is not encrypted.</param>
    public async Task<Stream?> OpenDecryptedAsync(string key, string id, byte[]? cipherKey, CancellationToken token)
    {
        ObjectRecord? version = await bucket.FindAsync(key, id, token);
        if (version is not { IsDeleteMarker: false })
        {
            return null;
        }

        return Open(await bucket.GetBlobsAsync(version.Content, token), cipherKey, token);
    }

    /// <summary>
    /// Adds the versions that a key lacks, regardless of quotas and suspensions. It never changes or deletes a version.
    /// </summary>
    /// <param name="versions">In any order, because their IDs determine it.</param>
    /// <param name="open">Opens the data of a version, as <see cref="OpenAsync"/> has returned it.</param>
    /// <exception cref="S3Exception">
    /// A description is invalid, the data has another size, or the key has another null version.
    /// </exception>
    public async Task AddMissingAsync(
        string key,
        IReadOnlyList<VersionDescription> versions,
        Func<VersionDescription, CancellationToken, Task<Stream>> open,
        CancellationToken token
    )
    {
        ImportValidator.ValidateHistory(bucket.Record, key, versions);
        List<VersionDescription> present = await ReadAsync(key, token);
        IEnumerable<VersionDescription> missing = versions.ExceptBy(
            present.Select(static version => version.Attributes.Id),
            static version => version.Attributes.Id
        );

        // The newest version comes first, so that an interruption never leaves an older one as the current one.
        foreach (VersionDescription version in missing.OrderBy(static v => v.Attributes.Id, StringComparer.Ordinal))
        {
            await using Stream data = version.Attributes.IsDeleteMarker ? Stream.Null : await open(version, token);
            await new VersionImport(bucket, key, version) { KeepsNullVersion = true }.RestoreAsync(data, token);
        }
    }

    /// <summary>Adds a version under the same rules as a client's upload, including the quotas.</summary>
    /// <param name="data">It is read to its end before the commit, so it can refuse the version by throwing.</param>
    /// <param name="cipherKey">The master key that the attributes name, or null if the version is not encrypted.</param>
    /// <param name="check">Gets the latest version, or null if there is none, and throws to refuse the write.</param>
    public async Task AddAsync(
        string key,
        VersionDescription version,
        Stream data,
        byte[]? cipherKey,
        Action<ObjectRecord?> check,
        CancellationToken token
    )
    {
        ImportValidator.ValidateHistory(bucket.Record, key, [version]);
        await bucket.LimitLengthAsync(key, version.Attributes.Size, version.Attributes.Size, token);
        await new VersionImport(bucket, key, version) { CipherKey = cipherKey, Check = check }.AddAsync(data, token);
    }

    /// <summary>Deletes a version permanently, if it exists.</summary>
    /// <exception cref="S3Exception">It is protected by object lock.</exception>
    public Task RemoveAsync(string key, string id, CancellationToken token)
    {
        long nowMs = bucket.Store.NowMs;
        return bucket.Index.ForCleanup.UpdateAsync(key, VersionRules.GetNames(key, id), Remove, token);

        void Remove(KeyTransaction entries)
        {
            ObjectRecord? version = entries.Find(id);
            if (version is not null)
            {
                entries.Remove(version, nowMs, bypassGovernance: false);
            }
        }
    }

    internal static long GetStoredSize(PartDescription part)
    {
        Blob blob = new()
        {
            Size = part.Size,
            IsEncrypted = part.CipherId.Length > 0,
            Compression = part.Compression,
        };
        return SegmentCipher.GetStoredSize(blob);
    }

    /// <summary>
    /// Returns a copy of a blob that has the same pieces, and can be read and written without a key. The data of an
    /// encrypted blob is then what is in those pieces.
    /// </summary>
    internal static Blob GetTransferredForm(Blob blob)
    {
        if (!blob.IsEncrypted)
        {
            return blob.Clone();
        }

        return new Blob(blob)
        {
            Size = SegmentCipher.GetStoredSize(blob),
            IsEncrypted = false,
            Compression = null,
        };
    }

    private ChunkStream Open(IReadOnlyList<Blob> blobs, byte[]? cipherKey, CancellationToken token)
    {
        long size = blobs.Sum(static blob => blob.Size);
        return new ChunkStream(bucket.ReadAsync(blobs, offset: 0, size, cipherKey, token).GetAsyncEnumerator(token));
    }

    private async Task<VersionDescription> DescribeAsync(ObjectRecord version, CancellationToken token)
    {
        IReadOnlyList<Blob> blobs = version.IsDeleteMarker ? [] : await bucket.GetBlobsAsync(version.Content, token);
        VersionDescription description = new() { Attributes = version };
        version.Content = null;
        version.NullId = "";
        version.Insertions = 0;
        foreach (Blob blob in blobs)
        {
            PartDescription part = new()
            {
                Number = blob.PartNumber,
                Size = blob.Size,
                Checksum = blob.Checksum,
                CipherId = blob.IsEncrypted ? SegmentCipher.GetCipherId(blob) : "",
                Compression = blob.IsEncrypted ? blob.Compression?.Clone() : null,
            };
            description.Parts.Add(part);
        }

        return description;
    }
}
