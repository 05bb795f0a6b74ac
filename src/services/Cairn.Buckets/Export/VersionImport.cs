using Cairn.Buckets.Index;
using Cairn.Common;

namespace Cairn.Buckets.Export;

/// <summary>Stores the data of one imported version, and commits it.</summary>
/// <remarks>
/// The greatest sizes of all parts are known in advance. So one pending garbage entry covers all of the data, as
/// <see cref="ImportPlan"/> describes. Unlike a multipart upload, an import that is killed leaves nothing that a client
/// would have to abort.
/// </remarks>
internal sealed class VersionImport(Bucket bucket, string key, VersionDescription version)
{
    /// <summary>The blobs whose pieces may exist.</summary>
    private readonly List<Blob> _written = [];

    /// <summary>The key with which the data is encrypted, or null to store it as it is.</summary>
    public byte[]? CipherKey { get; init; }

    public Action<ObjectRecord?>? Check { get; init; }

    /// <summary>Whether to refuse a null version if it would replace another.</summary>
    public bool KeepsNullVersion { get; init; }

    private ObjectRecord Attributes => version.Attributes;

    /// <summary>Imports the version within the quotas, unless the bucket has been reconfigured meanwhile.</summary>
    public Task AddAsync(Stream data, CancellationToken token) =>
        RunAsync(
            data,
            (names, change) => bucket.CommitAsync(key, names, Attributes.Size, change, CancellationToken.None),
            token
        );

    /// <summary>Imports the version regardless of quotas, which may have been lowered since it was written.</summary>
    public Task RestoreAsync(Stream data, CancellationToken token) =>
        RunAsync(data, (names, change) => bucket.Index.RunAsync(key, names, change, CancellationToken.None), token);

    private static async Task RequireEndAsync(Stream data, CancellationToken token)
    {
        if (await data.ReadAsync(new byte[1], token) > 0)
        {
            throw new S3Exception(S3Error.EntityTooLarge, "The data of the version is longer than its size.");
        }
    }

    private async Task RunAsync(Stream data, Committer commit, CancellationToken token)
    {
        Content parts = new() { Blobs = { version.Parts.Select(CreateBlob) } };
        ImportPlan plan = new(parts, bucket.Store.Options);

        string? garbageId = plan.GarbageId;
        string[] garbageNames = garbageId is null ? [] : [IndexNames.Format(Space.Garbage, key, garbageId)];
        if (garbageId is not null)
        {
            await bucket.Index.UpdateAsync(key, garbageNames, AddPendingGarbage, token);
        }

        bool hasStartedCommit = false;
        try
        {
            await WriteBlobsAsync(plan, data, token);
            hasStartedCommit = true;
            await commit([.. VersionRules.GetNames(key, Attributes.Id), .. garbageNames], Insert);
        }
        catch (Exception e) when (garbageId is not null && IsSafeToDiscard(e, hasStartedCommit))
        {
            await bucket.Index.DeferOnFailureAsync("remove the data of a failed import", DiscardAsync);
            throw;
        }

        // A first manifest that has been replaced is garbage, and may already have been collected.
        IReadOnlyList<Blob> committed = plan.FinalManifest is null ? _written : _written[1..];
        await bucket.Blobs.RequireIntactAfterCommitAsync(committed);

        void AddPendingGarbage(KeyTransaction entries)
        {
            GarbageRecord garbage = new()
            {
                Content = plan.GetPendingContent(),
                SinceMs = bucket.Store.NowMs,
                IsPending = true,
            };
            entries.Set(Space.Garbage, garbageId, new IndexEntry { Garbage = garbage });
        }

        bool Insert(KeyTransaction entries)
        {
            bucket.Blobs.RequireNoNewLoss(_written);
            Check?.Invoke(entries.GetLatest());
            RequireNoConflict(entries);

            if (garbageId is not null)
            {
                Bucket.RemovePendingGarbage(entries, new Blob { Id = garbageId });
            }

            ObjectRecord record = new(Attributes)
            {
                Content = Attributes.IsDeleteMarker ? null : plan.GetFinalContent(),
            };
            plan.DiscardReplacedManifest(entries, bucket.Store.NowMs);
            entries.Insert(record, bucket.Store.NowMs);
            return true;
        }

        async Task DiscardAsync(CancellationToken cleanup)
        {
            // The manifest is the first blob, and is removed last, so that the collector can finish after a kill.
            foreach (Blob blob in Enumerable.Reverse(_written))
            {
                await bucket.Blobs.RemoveUncommittedAsync(blob, cleanup);
            }

            await bucket.Index.ForCleanup.UpdateAsync(
                key,
                garbageNames,
                entries => entries.Set(Space.Garbage, garbageId, entry: null),
                cleanup
            );
        }
    }

    /// <summary>After any other failure, a piece or the commit may still arrive, so the collector must decide.</summary>
    private static bool IsSafeToDiscard(Exception failure, bool hasStartedCommit)
    {
        if (hasStartedCommit)
        {
            return failure is S3Exception or NoSpaceException;
        }

        return failure is not CairnException { MayBeApplied: true };
    }

    private void RequireNoConflict(KeyTransaction entries)
    {
        if (entries.Find(Attributes.Id) is not null)
        {
            throw new S3Exception(S3Error.OperationAborted, $"The version {Attributes.Id} has just been imported.");
        }

        if (KeepsNullVersion && Attributes.IsNull && entries.Find(VersionRules.NullId) is not null)
        {
            throw new S3Exception(S3Error.OperationAborted, $"A client has written the key '{key}'.");
        }
    }

    private Blob CreateBlob(PartDescription part)
    {
        Blob blob = new()
        {
            Id = bucket.Store.Options.NewId(),
            Size = part.Size,
            PartNumber = part.Number,
            Checksum = part.Checksum,
            CipherId = part.CipherId,
            IsEncrypted = CipherKey is not null || part.CipherId.Length > 0,
            LastLoss = bucket.Index.Map.LastLoss,
        };
        if (blob.IsEncrypted != (Attributes.Encryption is not null))
        {
            throw new S3Exception(S3Error.InvalidArgument, "The attributes and the data differ in their encryption.");
        }

        if (Attributes.Parts == 0 && part.Size <= bucket.Store.Options.InlineBytes)
        {
            blob.Inline = ByteString.Empty;
        }

        if (part.CipherId.Length > 0)
        {
            blob.Compression = part.Compression?.Clone();
        }
        else if (!blob.HasInline)
        {
            blob.Compression = bucket.PlanCompression(part.Size);
        }

        return blob;
    }

    private async Task WriteBlobsAsync(ImportPlan plan, Stream data, CancellationToken token)
    {
        if (plan.FirstManifest is not null)
        {
            await WriteAsync(plan.FirstManifest, new MemoryStream(plan.FirstManifestData), cipherKey: null, token);
        }

        await WritePartsAsync(plan.Parts, data, token);
        if (plan.FinalManifest is not null)
        {
            await WriteFinalManifestAsync(plan.FinalManifest, plan.Parts, token);
        }

        if (await bucket.Blobs.FindLostAsync(_written, token) is not null)
        {
            throw new S3Exception(S3Error.RequestTimeout, "An earlier part of the version is no longer stored.");
        }
    }

    private async Task WritePartsAsync(Content parts, Stream data, CancellationToken token)
    {
        foreach (Blob blob in parts.Blobs)
        {
            // Data that is already encrypted is written as if it were not, with the size that it has with its tags.
            Blob written = CipherKey is null ? KeyHistories.GetTransferredForm(blob) : blob.Clone();
            await WriteAsync(written, new SectionStream(data, written.Size), CipherKey, token);
            if (blob.HasInline)
            {
                blob.Inline = written.Inline;
            }

            if (ImportPlan.WillCompress(blob))
            {
                blob.Compression = written.Compression;
            }
        }

        await RequireEndAsync(data, token);
    }

    private async Task WriteFinalManifestAsync(Blob manifest, Content parts, CancellationToken token)
    {
        byte[] serialized = parts.ToByteArray();
        Invariant.Require(
            serialized.Length <= manifest.Size,
            $"the manifest {manifest.Id} of key '{key}' would have pieces that its garbage entry does not cover"
        );

        manifest.Size = serialized.Length;
        await WriteAsync(manifest, new MemoryStream(serialized), cipherKey: null, token);
    }

    private async Task WriteAsync(Blob blob, Stream data, byte[]? cipherKey, CancellationToken token)
    {
        if (!blob.HasInline)
        {
            _written.Add(blob);
        }

        long size = blob.Size;
        await bucket.PlainBlobs.WriteAsync(blob, data, cipherKey, token);
        Invariant.Require(blob.Size == size, $"blob {blob.Id} of key '{key}' has {blob.Size} bytes instead of {size}");
    }

    private delegate Task Committer(string[] entryNames, Func<KeyTransaction, bool> change);
}
