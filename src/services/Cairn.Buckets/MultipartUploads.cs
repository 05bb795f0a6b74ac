using Cairn.Buckets.Compression;
using Cairn.Buckets.Data;
using Cairn.Buckets.Events;
using Cairn.Buckets.Index;
using Cairn.Common;

namespace Cairn.Buckets;

/// <summary>
/// The multipart uploads of a bucket. An upload and its parts are entries of the key, so completing, aborting and
/// adding a part are transactions on one shard, and only one of two that conflict succeeds.
/// </summary>
/// <remarks>
/// Completing or aborting an upload only marks its entry as finished, and records which parts are kept. The entries of
/// the parts are then removed in batches, and the upload's entry with the last batch. So maintenance finds and resumes
/// a cleanup that was interrupted.
/// </remarks>
public readonly struct MultipartUploads(Bucket bucket)
{
    public const int MaxParts = 10_000;

    /// <summary>With the longest keys, the changes for this many parts still fit in one operation.</summary>
    private const int CleanupBatch = 64;

    /// <summary>
    /// The ID of an upload is its creation time in 12 hexadecimal digits, followed by this many random ones.
    /// </summary>
    private const int RandomIdDigits = 20;

    private const int IdLength = 32;

    /// <summary>Starts an upload.</summary>
    /// <returns>The ID of the upload. IDs sort by the time of their creation.</returns>
    public Task<string> CreateAsync(string key, ObjectRecord template, string initiator, CancellationToken token)
    {
        UploadRecord upload = new() { Template = template.Clone(), Initiator = initiator };
        long nowMs = bucket.Store.NowMs;
        string random = bucket.Store.Options.NewId()[..RandomIdDigits];
        string id = $"{nowMs:x12}{random}";
        upload.Template.ModifiedMs = nowMs;
        upload.Template.Id = id;

        string[] entryNames = [.. GetUploadNames(key, id), .. VersionRules.GetNames(key)];
        return bucket.CommitAsync(key, entryNames, upload.CalculateSize(), AddUpload, token);

        string AddUpload(KeyTransaction entries)
        {
            entries.Set(Space.Upload, id, new IndexEntry { Upload = upload });
            return id;
        }
    }

    /// <returns>Null if the upload is not open.</returns>
    public Task<UploadRecord?> FindAsync(string key, string id, CancellationToken token) =>
        bucket.Index.RunAsync(key, GetUploadNames(key, id), entries => FindOpen(entries, id), token);

    /// <summary>Adds a part to an upload, or replaces the part that has the same number.</summary>
    /// <param name="id">The ID of the upload.</param>
    /// <param name="number">The part number.</param>
    /// <param name="describe">Returns the part's ETag and checksum after the payload has been read.</param>
    public Task<PartRecord> PutPartAsync(
        string key,
        string id,
        int number,
        Payload payload,
        Func<(string ETag, ChecksumRecord Checksum)> describe,
        CancellationToken token
    )
    {
        BucketStore store = bucket.Store;
        string suffix = GetSuffix(id, number);
        Invariant.Require(number is >= 1 and <= MaxParts, $"an upload of key '{key}' cannot have a part {number}");

        // StoreAsync writes the data, reads these index entries, and then runs AddPart on them in one transaction.
        string partName = IndexNames.Format(Space.Part, key, suffix);
        string[] entryNames = [.. GetUploadNames(key, id), .. VersionRules.GetNames(key), partName];
        return bucket.StoreAsync(
            key,
            payload,
            isInline: false,
            entryNames,
            (entries, blob) => AddPart(entries, store, id, number, blob, describe),
            token
        );
    }

    /// <summary>Lists the parts of an upload in the order of their numbers.</summary>
    /// <param name="after">The part number to start after.</param>
    public async Task<List<PartRecord>> ListPartsAsync(
        string key,
        string id,
        int after,
        int max,
        CancellationToken token
    )
    {
        // The position of a part's entry consists of the key, the upload's ID and the part number.
        string prefix = IndexNames.FormatPosition(key, id);
        string afterSuffix = GetSuffix(id, Math.Min(after, MaxParts));
        string afterPosition = IndexNames.FormatPosition(key, afterSuffix);
        IndexCursor cursor = new(bucket.Index.Map, [Space.Part], prefix, afterPosition, batch: max);

        List<PartRecord> parts = [];
        while (parts.Count < max)
        {
            IndexItem? item = await cursor.NextAsync(token);
            if (item is null)
            {
                break;
            }

            parts.Add(item.Entry.Part);
        }

        return parts;
    }

    /// <summary>
    /// Turns an upload into an object, and returns the new version. It starts again whenever a part is uploaded
    /// meanwhile.
    /// </summary>
    /// <param name="assemble">
    /// Gets all parts, and returns the attributes of the object and the blobs of the parts to keep.
    /// </param>
    /// <param name="check">
    /// Gets the latest version, or null if there is none, and throws to refuse the completion.
    /// </param>
    public async Task<ObjectRecord> CompleteAsync(
        string key,
        string id,
        Func<UploadRecord, List<PartRecord>, (ObjectRecord, List<Blob>)> assemble,
        Action<ObjectRecord?>? check,
        CancellationToken token
    )
    {
        while (true)
        {
            UploadRecord upload = await FindAsync(key, id, token) ?? throw CreateNoSuchUpload();
            List<PartRecord> parts = await ListPartsAsync(key, id, after: 0, MaxParts, token);

            // The list takes several reads, so it is consistent only if the upload has not changed meanwhile.
            UploadRecord? reread = await FindAsync(key, id, token);
            if (reread is null || reread.Revision != upload.Revision)
            {
                continue;
            }

            (ObjectRecord attributes, List<Blob> kept) = assemble(upload, parts);
            RequireOwnParts(id, parts, kept);
            if (await bucket.Blobs.FindLostAsync(kept, token) is Blob lost)
            {
                // The data of a part that has been replaced or aborted meanwhile may have been collected.
                reread = await FindAsync(key, id, token);
                if (reread is null || reread.Revision != upload.Revision)
                {
                    continue;
                }

                throw new S3Exception(S3Error.InvalidPart, $"Part {lost.PartNumber} has been lost. Upload it again.");
            }

            attributes.UploadId = id;
            attributes.Parts = kept.Count;
            attributes.Size = kept.Sum(static blob => blob.Size);

            ObjectRecord version;
            try
            {
                Content content = new() { Blobs = { kept } };
                version = await CommitAsync(key, upload, attributes, content, check, token);
            }
            catch (S3Exception e) when (e.Error == S3Error.OperationAborted)
            {
                // A part has been uploaded since the list was read.
                continue;
            }

            // The object now refers to its blobs, so the entries of the upload and its parts can be removed.
            await CleanUpOrDeferAsync(key, id);
            await bucket.Blobs.RequireIntactAfterCommitAsync(kept);
            return version;
        }
    }

    /// <summary>Returns the version that an earlier completion has created, once all of its data has been found.</summary>
    /// <exception cref="CairnException">A part, or the list of parts, is incomplete.</exception>
    public async Task<ObjectRecord> VerifyAsync(ObjectRecord version, CancellationToken token)
    {
        if (version.Content.Manifest is Blob manifest)
        {
            await RequireCompleteAsync([manifest], token);
        }

        await RequireCompleteAsync(await bucket.GetBlobsAsync(version.Content, token), token);
        return version;
    }

    /// <summary>Aborts an open upload, and discards its parts.</summary>
    public Task AbortAsync(string key, string id, CancellationToken token) =>
        AbortAsync(bucket.ClientIndex, key, id, token);

    /// <summary>Aborts an upload that was listed, unless its owner has finished it since.</summary>
    public async Task AbortIfOpenAsync(string key, string id, CancellationToken token)
    {
        try
        {
            await AbortAsync(bucket.Index, key, id, token);
        }
        catch (S3Exception e) when (e.Error == S3Error.NoSuchUpload)
        {
            // The upload is already finished, and the caller still has to abort the others that it has listed.
        }
    }

    /// <summary>Removes the entries of a finished upload, and discards the parts that it has not kept.</summary>
    internal async Task CleanUpAsync(string key, string id, CancellationToken token)
    {
        bool isLastBatch = false;
        while (!isLastBatch)
        {
            List<PartRecord> parts = await ListPartsAsync(key, id, after: 0, CleanupBatch, token);
            int[] numbers = [.. parts.Select(static part => part.Blob.PartNumber)];
            isLastBatch = numbers.Length < CleanupBatch;

            await RemovePartsAsync(key, id, numbers, removeUpload: isLastBatch, token);
        }
    }

    private async Task AbortAsync(BucketIndex index, string key, string id, CancellationToken token)
    {
        await index.ForCleanup.UpdateAsync(key, GetUploadNames(key, id), Abort, token);
        await CleanUpOrDeferAsync(key, id);

        void Abort(KeyTransaction entries) => MarkFinished(entries, GetOpen(entries, id), kept: []);
    }

    /// <summary>Checks that an object uses only the blobs of its upload's parts, and each at most once.</summary>
    private static void RequireOwnParts(string id, List<PartRecord> parts, List<Blob> kept)
    {
        HashSet<Blob> unused = new(parts.Select(static part => part.Blob), ReferenceEqualityComparer.Instance);
        foreach (Blob blob in kept)
        {
            bool wasUnused = unused.Remove(blob);
            Invariant.Require(wasUnused, $"blob {blob.Id} is not a part of upload {id}, or is used twice");
        }
    }

    /// <summary>Returns the suffix of a part's entry. The entries of an upload sort by part number.</summary>
    private static string GetSuffix(string id, int number) => $"{id}{number:d5}";

    /// <summary>Records a blob as a part of an open upload, in place of any part with the same number.</summary>
    private static PartRecord AddPart(
        KeyTransaction entries,
        BucketStore store,
        string id,
        int number,
        Blob blob,
        Func<(string ETag, ChecksumRecord Checksum)> describe
    )
    {
        // The new revision makes a concurrent completion notice that its list of parts is out of date.
        UploadRecord upload = GetOpen(entries, id).Clone();
        upload.Revision++;

        (string etag, ChecksumRecord checksum) = describe();
        PartRecord part = CreatePart(blob, number, etag, checksum, store.NowMs);

        // The client may be uploading this part again, in which case the earlier data becomes garbage.
        string suffix = GetSuffix(id, number);
        DiscardPart(entries, suffix, store.NowMs);
        entries.Set(Space.Part, suffix, new IndexEntry { Part = part });
        entries.Set(Space.Upload, id, new IndexEntry { Upload = upload });
        return part;
    }

    /// <summary>Returns the name of an upload's entry.</summary>
    /// <exception cref="S3Exception">The ID is malformed.</exception>
    private static string[] GetUploadNames(string key, string id)
    {
        if (id.Length != IdLength || !VersionRules.IsValidId(id))
        {
            throw CreateNoSuchUpload();
        }

        return [IndexNames.Format(Space.Upload, key, id)];
    }

    private static S3Exception CreateNoSuchUpload() =>
        new(S3Error.NoSuchUpload, "The upload does not exist. It may have been completed or aborted.");

    /// <summary>Hands the data of a part over to the garbage collector, if the part exists.</summary>
    private static void DiscardPart(KeyTransaction entries, string suffix, long nowMs)
    {
        IndexEntry? entry = entries.Get(Space.Part, suffix);
        if (entry is null)
        {
            return;
        }

        Blob blob = entry.Part.Blob;
        entries.Discard(new Content { Blobs = { blob } }, blob.Size, nowMs);
    }

    private static UploadRecord? FindOpen(KeyTransaction entries, string id)
    {
        UploadRecord? upload = entries.Get(Space.Upload, id)?.Upload;
        return upload is { IsFinished: false } ? upload : null;
    }

    private static UploadRecord GetOpen(KeyTransaction entries, string id) =>
        FindOpen(entries, id) ?? throw CreateNoSuchUpload();

    /// <summary>Replaces the entry of an upload with one that records only which parts the object has kept.</summary>
    private static void MarkFinished(KeyTransaction entries, UploadRecord upload, IEnumerable<Blob> kept)
    {
        Invariant.Require(
            !upload.IsFinished,
            "an upload is finished twice, which would discard the parts of its object"
        );

        UploadRecord finished = new() { IsFinished = true, KeptParts = CreatePartBitmap(kept) };
        entries.Set(Space.Upload, upload.Template.Id, new IndexEntry { Upload = finished });
    }

    /// <summary>Returns a bitmap in which the bit for each blob's part number is set.</summary>
    private static ByteString CreatePartBitmap(IEnumerable<Blob> blobs)
    {
        int highestNumber = blobs.Select(static blob => blob.PartNumber).DefaultIfEmpty().Max();
        byte[] bitmap = new byte[(highestNumber / 8) + 1];
        foreach (Blob blob in blobs)
        {
            (int index, int bit) = Math.DivRem(blob.PartNumber, 8);
            bitmap[index] |= (byte)(1 << bit);
        }

        return ByteString.CopyFrom(bitmap);
    }

    private static bool ContainsPart(ByteString bitmap, int number)
    {
        (int index, int bit) = Math.DivRem(number, 8);
        return index < bitmap.Length && (bitmap[index] & (1 << bit)) != 0;
    }

    /// <summary>Returns the record of a part whose data has been stored in a blob.</summary>
    private static PartRecord CreatePart(Blob blob, int number, string etag, ChecksumRecord checksum, long nowMs)
    {
        PartRecord part = new()
        {
            Blob = blob.Clone(),
            Etag = etag,
            ModifiedMs = nowMs,
            ChecksumAlgorithm = checksum.Algorithm,
        };
        part.Blob.PartNumber = number;
        part.Blob.Checksum = checksum.Value;
        return part;
    }

    /// <summary>Removes the entries of some parts of a finished upload in one transaction.</summary>
    /// <param name="removeUpload">Whether the transaction also removes the upload's own entry.</param>
    private Task RemovePartsAsync(string key, string id, int[] numbers, bool removeUpload, CancellationToken token)
    {
        BucketStore store = bucket.Store;

        // UpdateAsync reads the named entries, runs RemoveParts on them, and commits its changes atomically.
        var partNames = numbers.Select(number => IndexNames.Format(Space.Part, key, GetSuffix(id, number)));
        string[] entryNames = [.. GetUploadNames(key, id), .. partNames];
        return bucket.Index.ForCleanup.UpdateAsync(key, entryNames, RemoveParts, token);

        void RemoveParts(KeyTransaction entries)
        {
            UploadRecord? upload = entries.Get(Space.Upload, id)?.Upload;

            // Another gateway may already have finished the cleanup.
            if (upload is not { IsFinished: true })
            {
                return;
            }

            foreach (int number in numbers)
            {
                // The data of a kept part now belongs to the object, and that of any other goes to the garbage
                // collector. In both cases the part's entry is then removed, by setting it to null.
                string suffix = GetSuffix(id, number);
                if (!ContainsPart(upload.KeptParts, number))
                {
                    DiscardPart(entries, suffix, store.NowMs);
                }

                entries.Set(Space.Part, suffix, entry: null);
            }

            if (removeUpload)
            {
                entries.Set(Space.Upload, id, entry: null);
            }
        }
    }

    private async Task RequireCompleteAsync(IReadOnlyList<Blob> blobs, CancellationToken token)
    {
        if (await bucket.Blobs.FindIncompleteAsync(blobs, token) is Blob incomplete)
        {
            throw new CairnException(CairnStatus.IoError, $"blob {incomplete.Id} of a completed upload is incomplete");
        }
    }

    /// <summary>Cleans up a finished upload. If that fails, maintenance will repeat it.</summary>
    private Task CleanUpOrDeferAsync(string key, string id)
    {
        // A lambda in a struct cannot capture 'this'.
        MultipartUploads uploads = this;
        return bucket.Index.DeferOnFailureAsync("remove the entries of an upload", token =>
            uploads.CleanUpAsync(key, id, token)
        );
    }

    /// <summary>
    /// Adds the object and finishes the upload in one transaction. The object's index entry lists its parts. If they
    /// are too many, the list is first stored as a blob of its own (a manifest), and the entry refers to that instead.
    /// </summary>
    /// <param name="upload">The upload as it was when its parts were listed.</param>
    /// <param name="attributes">The attributes of the new object.</param>
    /// <param name="content">The blobs of the parts that the object keeps.</param>
    /// <param name="check">Gets the latest version, or null if there is none, and throws to refuse the commit.</param>
    private Task<ObjectRecord> CommitAsync(
        string key,
        UploadRecord upload,
        ObjectRecord attributes,
        Content content,
        Action<ObjectRecord?>? check,
        CancellationToken token
    )
    {
        BucketStore store = bucket.Store;
        BlobStore blobs = bucket.Blobs;
        EventRecorder recorder = bucket.Recorder;
        bool isVersioned = bucket.IsVersioned;
        string uploadId = upload.Template.Id;

        // The transaction reads the index entries of the upload and of the key's versions.
        string[] entryNames = [.. GetUploadNames(key, uploadId), .. VersionRules.GetNames(key)];

        bool fitsInIndexEntry = content.Blobs.Count <= store.Options.InlineParts;
        if (fitsInIndexEntry)
        {
            // No bytes are added to the quota, because the parts were counted when they were uploaded.
            return bucket.CommitAsync(key, entryNames, bytes: 0, entries => AddObject(entries, content), token);
        }

        byte[] serialized = content.ToByteArray();
        Payload manifestPayload = new(new MemoryStream(serialized), serialized.Length) { IsManifest = true };
        return bucket.StoreAsync(
            key,
            manifestPayload,
            isInline: false,
            entryNames,
            (entries, manifest) => AddObject(entries, content.ReplaceWithManifest(manifest)),
            token
        );

        // Both paths run this in their transaction. contentInEntry is either the list of parts or refers to the
        // manifest.
        ObjectRecord AddObject(KeyTransaction entries, Content contentInEntry)
        {
            UploadRecord current = GetOpen(entries, uploadId);
            if (current.Revision != upload.Revision)
            {
                throw new S3Exception(S3Error.OperationAborted, "A part was uploaded during the completion.");
            }

            blobs.RequireNoNewLoss(content.Blobs);
            check?.Invoke(entries.GetLatest());

            MarkFinished(entries, upload, kept: content.Blobs);
            attributes.Content = contentInEntry;
            ObjectRecord version = entries.Add(attributes, isVersioned, store.NowMs, random: store.Options.NewId());
            recorder.RecordCreation(entries, version);
            return version;
        }
    }
}
