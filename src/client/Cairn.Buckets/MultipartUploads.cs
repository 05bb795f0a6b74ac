using Cairn.Buckets.Index;

namespace Cairn.Buckets;

/// <summary>
/// The multipart uploads of a bucket. An upload and its parts are entries of the key, so completing, aborting and
/// adding a part are transactions on one shard, and only one of two that conflict succeeds.
/// </summary>
public readonly struct MultipartUploads(Bucket bucket)
{
    public const int MaxParts = 10_000;

    /// <summary>With the longest keys, the changes for this many parts still fit in one operation.</summary>
    private const int CleanupBatch = 64;

    /// <returns>The ID of the upload. IDs sort by the time of their creation.</returns>
    public Task<string> CreateAsync(string key, ObjectRecord template, string initiator, CancellationToken token)
    {
        UploadRecord upload = new() { Template = template.Clone(), Initiator = initiator };
        upload.Template.ModifiedMs = bucket.Store.NowMs;
        string id = upload.Template.Id = $"{upload.Template.ModifiedMs:x12}{bucket.Store.Options.NewId()[..20]}";
        return bucket.CommitAsync(
            key,
            [.. GetNames(key, id), .. VersionRules.GetNames(key)],
            upload.CalculateSize(),
            entries =>
            {
                entries.Set(Space.Upload, id, new() { Upload = upload });
                return id;
            },
            token
        );
    }

    /// <returns>Null if the upload is not open.</returns>
    public Task<UploadRecord?> FindAsync(string key, string id, CancellationToken token) =>
        bucket.Index.RunAsync(key, GetNames(key, id), entries => FindOpen(entries, id), token);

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
        (BucketStore store, string suffix) = (bucket.Store, GetSuffix(id, number));
        return bucket.StoreAsync(
            key,
            payload,
            isInline: false,
            [.. GetNames(key, id), .. VersionRules.GetNames(key), IndexNames.Format(Space.Part, key, suffix)],
            (entries, blob) =>
            {
                UploadRecord upload = GetOpen(entries, id).Clone();
                upload.Revision++;
                (string etag, ChecksumRecord checksum) = describe();
                PartRecord part = new()
                {
                    Blob = blob.Clone(),
                    Etag = etag,
                    ModifiedMs = store.NowMs,
                    ChecksumAlgorithm = checksum.Algorithm,
                };
                (part.Blob.PartNumber, part.Blob.Checksum) = (number, checksum.Value);
                Discard(entries, entries.Get(Space.Part, suffix), store.NowMs);
                entries.Set(Space.Part, suffix, new() { Part = part });
                entries.Set(Space.Upload, id, new() { Upload = upload });
                return part;
            },
            token
        );
    }

    public async Task<List<PartRecord>> ListPartsAsync(
        string key,
        string id,
        int after,
        int max,
        CancellationToken token
    )
    {
        IndexCursor cursor = new(
            bucket.Index.Map,
            [Space.Part],
            $"{key}\0{id}",
            $"{key}\0{GetSuffix(id, Math.Min(after, MaxParts))}",
            max
        );
        List<PartRecord> parts = [];
        while (parts.Count < max && await cursor.NextAsync(token) is { } item)
        {
            parts.Add(item.Entry.Part);
        }

        return parts;
    }

    /// <summary>Turns an upload into an object.</summary>
    /// <param name="assemble">Gets all parts, and returns those to keep and the attributes of the object.</param>
    /// <param name="check">Examines the latest version.</param>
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
            List<PartRecord> parts = await ListPartsAsync(key, id, 0, MaxParts, token);
            if ((await FindAsync(key, id, token))?.Revision != upload.Revision)
            {
                continue;
            }

            (ObjectRecord result, List<Blob> kept) = assemble(upload, parts);
            (result.UploadId, result.Parts, result.Size) = (id, kept.Count, kept.Sum(static blob => blob.Size));
            try
            {
                result = await CommitAsync(key, upload, result, new Content { Blobs = { kept } }, check, token);
            }
            catch (S3Exception e) when (e.Error == S3Error.OperationAborted)
            {
                continue;
            }

            await CleanUpLaterAsync(key, id);
            return result;
        }
    }

    public async Task AbortAsync(string key, string id, CancellationToken token)
    {
        await bucket.Index.ForCleanup.RunAsync(
            key,
            GetNames(key, id),
            entries => Finish(entries, GetOpen(entries, id), []),
            token
        );
        await CleanUpLaterAsync(key, id);
    }

    /// <summary>Aborts an upload that was listed, unless its owner has finished it since.</summary>
    public async Task AbortIfOpenAsync(string key, string id, CancellationToken token)
    {
        try
        {
            await AbortAsync(key, id, token);
        }
        catch (S3Exception e) when (e.Error == S3Error.NoSuchUpload)
        {
            // The others in the list still have to be aborted.
        }
    }

    /// <summary>Removes the entries of a finished upload, and discards the parts that it has not kept.</summary>
    internal async Task CleanUpAsync(string key, string id, CancellationToken token)
    {
        BucketStore store = bucket.Store;
        for (bool isLast = false; !isLast; )
        {
            int[] numbers =
            [
                .. (await ListPartsAsync(key, id, 0, CleanupBatch, token)).Select(static part => part.Blob.PartNumber),
            ];
            isLast = numbers.Length < CleanupBatch;
            await bucket.Index.ForCleanup.RunAsync(
                key,
                [
                    .. GetNames(key, id),
                    .. numbers.Select(number => IndexNames.Format(Space.Part, key, GetSuffix(id, number))),
                ],
                entries =>
                {
                    if (entries.Get(Space.Upload, id)?.Upload is not { IsFinished: true, KeptParts: var kept })
                    {
                        return false;
                    }

                    foreach (int number in numbers)
                    {
                        bool isKept = number / 8 < kept.Length && (kept[number / 8] & (1 << (number % 8))) != 0;
                        Discard(entries, isKept ? null : entries.Get(Space.Part, GetSuffix(id, number)), store.NowMs);
                        entries.Set(Space.Part, GetSuffix(id, number), null);
                    }

                    if (isLast)
                    {
                        entries.Set(Space.Upload, id, null);
                    }

                    return true;
                },
                token
            );
        }
    }

    private static string GetSuffix(string id, int number) => $"{id}{number:d5}";

    private static string[] GetNames(string key, string id) =>
        id.Length == 32 && VersionRules.IsValidId(id)
            ? [IndexNames.Format(Space.Upload, key, id)]
            : throw CreateNoSuchUpload();

    private static S3Exception CreateNoSuchUpload() =>
        new(S3Error.NoSuchUpload, "The upload does not exist. It may have been completed or aborted.");

    private static void Discard(KeyTransaction entries, IndexEntry? part, long nowMs) =>
        entries.Discard(part is null ? null : new() { Blobs = { part.Part.Blob } }, part?.Part.Blob.Size ?? 0, nowMs);

    private static UploadRecord? FindOpen(KeyTransaction entries, string id) =>
        entries.Get(Space.Upload, id)?.Upload is { IsFinished: false } upload ? upload : null;

    private static UploadRecord GetOpen(KeyTransaction entries, string id) =>
        FindOpen(entries, id) ?? throw CreateNoSuchUpload();

    private static bool Finish(KeyTransaction entries, UploadRecord upload, IEnumerable<Blob> kept)
    {
        byte[] bitmap = new byte[(kept.Select(static blob => blob.PartNumber).DefaultIfEmpty().Max() / 8) + 1];
        foreach (Blob blob in kept)
        {
            bitmap[blob.PartNumber / 8] |= (byte)(1 << (blob.PartNumber % 8));
        }

        entries.Set(
            Space.Upload,
            upload.Template.Id,
            new()
            {
                Upload = new() { IsFinished = true, KeptParts = ByteString.CopyFrom(bitmap) },
            }
        );
        return true;
    }

    private Task CleanUpLaterAsync(string key, string id)
    {
        MultipartUploads uploads = this;
        return bucket.Index.DeferOnFailureAsync("remove the entries of an upload", token =>
            uploads.CleanUpAsync(key, id, token)
        );
    }

    private Task<ObjectRecord> CommitAsync(
        string key,
        UploadRecord upload,
        ObjectRecord result,
        Content content,
        Action<ObjectRecord?>? check,
        CancellationToken token
    )
    {
        (BucketStore store, bool isVersioned) = (bucket.Store, bucket.IsVersioned);
        string[] names = [.. GetNames(key, upload.Template.Id), .. VersionRules.GetNames(key)];
        byte[]? manifest = content.Blobs.Count > store.Options.InlineParts ? content.ToByteArray() : null;
        return manifest is null
            ? bucket.CommitAsync(key, names, 0, entries => Decide(entries, null), token)
            : bucket.StoreAsync(
                key,
                new Payload(new MemoryStream(manifest), manifest.Length),
                isInline: false,
                names,
                Decide,
                token
            );

        ObjectRecord Decide(KeyTransaction entries, Blob? stored)
        {
            if (GetOpen(entries, upload.Template.Id).Revision != upload.Revision)
            {
                throw new S3Exception(S3Error.OperationAborted, "A part was uploaded during the completion.");
            }

            check?.Invoke(entries.GetLatest());
            Finish(entries, upload, content.Blobs);
            result.Content = stored is null ? content : new() { Manifest = stored };
            return entries.Add(result, isVersioned, store.NowMs, store.Options.NewId());
        }
    }
}
