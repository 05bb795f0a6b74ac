using Cairn.Buckets.Catalog;
using Cairn.Buckets.Data;
using Cairn.Buckets.Index;

namespace Cairn.Buckets;

/// <summary>Data to store.</summary>
/// <param name="Stream">Must throw instead of ending if the data turns out to be invalid.</param>
/// <param name="MaxLength">An upper bound on its length.</param>
/// <param name="CipherKey">The key to encrypt it with.</param>
public sealed record Payload(Stream Stream, long MaxLength, byte[]? CipherKey = null);

/// <summary>A version together with what a lifecycle rule needs to know about its siblings.</summary>
public readonly record struct VersionState(ObjectRecord Version, bool IsLatest, bool IsOnly);

/// <summary>
/// The objects of one bucket. Each key is linearizable. Callbacks run on the state that the write is conditional on,
/// possibly several times, and refuse the write by throwing <see cref="S3Exception"/>.
/// </summary>
public sealed class Bucket
{
    /// <summary>
    /// A request that has taken longer, usually because it has waited for its client, checks the configuration again.
    /// </summary>
    private static readonly TimeSpan ConfigLifetime = TimeSpan.FromMilliseconds(100);

    private readonly UserRecord? _owner;
    private readonly long _opened;

    internal Bucket(BucketStore store, BucketRecord record, UserRecord? owner, ShardMap map, BlobStore blobs)
    {
        (Store, Record, _owner, Blobs, _opened) = (store, record, owner, blobs, store.Time.GetTimestamp());
        Index = new(
            map,
            store.Time,
            token => store.Catalog.UpdateBucketAsync(record, static b => b.Removal = "", token),
            (record.Quota ?? owner?.Quota) is null ? null : AccountAsync
        );
    }

    public BucketRecord Record { get; }

    /// <summary>
    /// The ID and the record of the access key that the request has used, which must still be valid when it commits.
    /// </summary>
    public (string Id, AccessKeyRecord Record)? AccessKey { get; set; }

    public MultipartUploads Uploads => new(this);

    internal bool IsVersioned => Record.Versioning == Versioning.Enabled;

    internal BucketStore Store { get; }

    internal BucketIndex Index { get; }

    internal BlobStore Blobs { get; }

    /// <summary>The nearest quota on the size. It also limits the data that belongs to no object.</summary>
    private (string? Account, long Bytes) SizeQuota =>
        Record.Quota is { HasMaxBytes: true } own ? ($"data/{Record.Id}", own.MaxBytes)
        : _owner?.Quota is { HasMaxBytes: true } shared ? ($"data/user/{_owner.Name}", shared.MaxBytes)
        : (null, long.MaxValue);

    /// <summary>Gets a version, which can be a delete marker.</summary>
    /// <param name="versionId">Null for the latest.</param>
    public Task<ObjectRecord?> FindAsync(string key, string? versionId, CancellationToken token) =>
        Index.RunAsync(key, VersionRules.GetNames(key, versionId), entries => entries.Find(versionId), token);

    /// <summary>Gets the blobs of a version: one, or one for each part.</summary>
    public async ValueTask<IReadOnlyList<Blob>> GetBlobsAsync(Content content, CancellationToken token) =>
        (
            content.Manifest is not { } manifest
                ? content
                : Store.Manifests.Find(manifest.Id)
                    ?? Store.Manifests.Add(manifest.Id, await ReadManifestAsync(manifest, token))
        ).Blobs;

    /// <inheritdoc cref="BlobStore.ReadAsync"/>
    public IAsyncEnumerable<ReadOnlyMemory<byte>> ReadAsync(
        IReadOnlyList<Blob> blobs,
        long offset,
        long length,
        byte[]? cipherKey,
        CancellationToken token
    ) => Blobs.ReadAsync(blobs, offset, length, cipherKey, token);

    public Task<BucketListing> ListAsync(ListingQuery query, CancellationToken token) =>
        BucketListing.ReadAsync(Index, query, token);

    /// <summary>Counts the objects and bytes exactly, with one read for each shard.</summary>
    /// <param name="publish">Whether to update the total for quotas too.</param>
    public async Task<BucketUsage> GetUsageAsync(bool publish, CancellationToken token)
    {
        BucketUsage total = default;
        await foreach (IndexShard shard in Index.Map.WalkAsync(token))
        {
            total += ShardMap.GetUsage(shard);
            await (publish ? Index.Map.PublishAsync(shard.Id, token) : Task.CompletedTask);
        }

        return total;
    }

    /// <summary>Writes an object.</summary>
    /// <param name="describe">Returns its attributes after the payload has been read.</param>
    /// <param name="check">Examines the latest version.</param>
    public Task<ObjectRecord> PutAsync(
        string key,
        Payload payload,
        Func<ObjectRecord> describe,
        Action<ObjectRecord?>? check,
        CancellationToken token
    ) =>
        StoreAsync(
            key,
            payload,
            payload.MaxLength <= Store.Options.InlineBytes,
            VersionRules.GetNames(key),
            (entries, blob) =>
            {
                check?.Invoke(entries.GetLatest());
                ObjectRecord added = describe().Clone();
                (added.Size, added.Content) = (blob.Size, new Content { Blobs = { blob } });
                return entries.Add(added, IsVersioned, Store.NowMs, blob.Id);
            },
            token
        );

    /// <summary>Changes the attributes of a version, such as its tags.</summary>
    /// <param name="change">
    /// Gets a copy of the version, or null if there is none. It must throw for null and for a delete marker.
    /// </param>
    public Task<ObjectRecord> ModifyAsync(
        string key,
        string? versionId,
        Action<ObjectRecord?> change,
        CancellationToken token
    ) =>
        Index.RunAsync(
            key,
            VersionRules.GetNames(key, versionId),
            entries =>
            {
                ObjectRecord? version = entries.Find(versionId)?.Clone();
                change(version);
                entries.Replace(version!);
                return version!;
            },
            token
        );

    /// <summary>
    /// Deletes a version. Without an ID, a bucket that has ever had versioning gets a delete marker instead.
    /// </summary>
    /// <param name="check">Examines the version, if it exists.</param>
    /// <returns>The new delete marker or the deleted version, or null if there was nothing to delete.</returns>
    public Task<ObjectRecord?> DeleteAsync(
        string key,
        string? versionId,
        string user,
        bool bypassGovernance,
        Action<ObjectRecord>? check,
        CancellationToken token
    ) =>
        CommitAsync(
            key,
            GetNamesForDeletion(key, versionId),
            0,
            entries =>
            {
                ObjectRecord? version = entries.Find(versionId);
                if (version is not null)
                {
                    check?.Invoke(version);
                }

                return Delete(entries, version, versionId is not null, user, bypassGovernance, Store.NowMs);
            },
            token
        );

    /// <summary>
    /// Applies a lifecycle rule to a version if it is still due. A current object is deleted as if no ID were given.
    /// </summary>
    /// <returns>Whether it was deleted. Versions under object lock are not.</returns>
    public Task<bool> ExpireAsync(
        string key,
        string id,
        long nowMs,
        Func<VersionState, bool> isDue,
        CancellationToken token
    ) =>
        Index.ForCleanup.RunAsync(
            key,
            GetNamesForDeletion(key, id),
            entries =>
            {
                bool isLatest = entries.GetLatest()?.Id == id;
                if (
                    entries.Find(id) is not { } version
                    || !isDue(new(version, isLatest, isLatest && entries.Get(Space.Noncurrent) is null))
                )
                {
                    return false;
                }

                bool isPermanent = !isLatest || version.IsDeleteMarker;
                return (!isPermanent || !(version.LegalHold || version.IsRetained(nowMs, bypassGovernance: false)))
                    && Delete(entries, version, isPermanent, Record.Owner, bypassGovernance: false, nowMs) is not null;
            },
            token
        );

    /// <inheritdoc cref="BucketStore.RemoveAsync"/>
    public async Task RemoveAsync()
    {
        // Its open uploads then no longer count toward the quota. So they cannot wait for maintenance, and this cannot
        // be canceled.
        await Store.RemoveAsync(Record, CancellationToken.None);
        await Index.DeferOnFailureAsync("abort the uploads of a removed bucket", async none =>
        {
            while (
                SizeQuota.Account is not null
                && (await ListAsync(new(ListingKind.Uploads, 100), none)).Items is [_, ..] uploads
            )
            {
                await Task.WhenAll(
                    uploads.Select(upload => Uploads.AbortIfOpenAsync(upload.Key, upload.Object!.Id, none))
                );
            }
        });
    }

    /// <summary>
    /// Refuses to continue if the request was authorized or planned under a configuration that has since changed.
    /// </summary>
    /// <param name="bytes">
    /// The size of the request's data. Only small requests can be fast enough to skip the check.
    /// </param>
    public async Task RevalidateAsync(long bytes, CancellationToken token)
    {
        if (bytes > Store.Options.InlineBytes || Store.Time.GetElapsedTime(_opened) > ConfigLifetime)
        {
            S3CatalogView view = await Store.Catalog.GetViewAsync();
            await view.RequireValidAsync(AccessKey, token);
            if ((await view.FindUserAsync(Record.Owner, token))?.IsSuspended == true)
            {
                throw new S3Exception(S3Error.UserSuspended, "The owner of the bucket is suspended.");
            }

            BucketRecord? current = await view.FindBucketAsync(Record.Name, token);
            if (current?.Id != Record.Id)
            {
                throw S3Catalog.CreateNoSuchBucket(Record.Name);
            }

            if (
                current.Versioning != Record.Versioning
                || !current.Grants.Equals(Record.Grants)
                || !current.Documents.Equals(Record.Documents)
            )
            {
                throw new S3Exception(
                    S3Error.SlowDown,
                    "The configuration of the bucket changed during the request. Send it again."
                );
            }
        }
    }

    /// <summary>Applies the quotas before any data is received.</summary>
    /// <returns>The most that an upload can have.</returns>
    public async Task<long> LimitLengthAsync(string key, long minLength, long maxLength, CancellationToken token)
    {
        long room = Math.Max((await Store.GetHeadroomAsync(Record, _owner, token)).Bytes, 0);
        room += maxLength <= room ? 0 : (await FindAsync(key, VersionRules.NullId, token))?.Size ?? 0;
        CheckQuota(new(0, room), 0, minLength);
        return Math.Min(room, maxLength);
    }

    internal async Task<Content> ReadManifestAsync(Blob manifest, CancellationToken token)
    {
        using MemoryStream data = new((int)manifest.Size);
        await foreach (ReadOnlyMemory<byte> chunk in Blobs.ReadAsync([manifest], 0, manifest.Size, null, token))
        {
            data.Write(chunk.Span);
        }

        return Content.Parser.ParseFrom(data.GetBuffer());
    }

    /// <summary>Commits a change that may add to the usage.</summary>
    /// <param name="bytes">The size of the data that it adds.</param>
    internal async Task<T> CommitAsync<T>(
        string key,
        string[] names,
        long bytes,
        Func<KeyTransaction, T> decide,
        CancellationToken token
    )
    {
        await RevalidateAsync(bytes, token);

        // Other commits of this process may not be in the published usage yet.
        BucketUsage own = new(1, bytes);
        string? account =
            _owner?.Quota is not null ? $"user/{_owner.Name}"
            : Record.Quota is null ? null
            : Record.Id;
        BucketUsage others = Store.Ledger.Reserve(account, own);
        try
        {
            BucketUsage headroom = await Store.GetHeadroomAsync(Record, _owner, token) - others;
            return await Index.RunAsync(
                key,
                names,
                entries =>
                {
                    bool wasLive = entries.Get(Space.Current) is not null;
                    T result = decide(entries);

                    // The parts of an upload have already been counted, and an object can always be hidden by a delete
                    // marker.
                    CheckQuota(
                        headroom,
                        wasLive && result is ObjectRecord { IsDeleteMarker: true } ? 0 : entries.Delta.Objects,
                        result is ObjectRecord { UploadId.Length: > 0 } ? 0 : entries.Delta.Bytes
                    );
                    return result;
                },
                token
            );
        }
        finally
        {
            Store.Ledger.Reserve(account, default(BucketUsage) - own);
        }
    }

    /// <summary>
    /// Writes a blob, and commits a change that refers to it. The blob is recorded as pending garbage before its first
    /// piece is written, and the commit removes that entry. So at any moment either the index or the garbage collector
    /// owns it, and never both.
    /// </summary>
    internal async Task<T> StoreAsync<T>(
        string key,
        Payload payload,
        bool isInline,
        string[] names,
        Func<KeyTransaction, Blob, T> decide,
        CancellationToken token
    )
    {
        Blob blob = new()
        {
            Id = Store.Options.NewId(),
            Size = payload.MaxLength,
            IsEncrypted = payload.CipherKey is not null,
        };
        if (isInline)
        {
            blob.Inline = ByteString.Empty;
            await Blobs.WriteAsync(blob, payload.Stream, payload.CipherKey, token);
            return await CommitAsync(key, names, blob.Size, entries => decide(entries, blob), token);
        }

        (string? account, long limit) = SizeQuota;
        try
        {
            return Store.Ledger.Reserve(account, new(0, payload.MaxLength)).Bytes > limit
                ? throw new S3Exception(S3Error.SlowDown, "The uploads in progress exceed the quota.")
                : await StorePiecesAsync(key, payload, blob, names, decide, token);
        }
        finally
        {
            Store.Ledger.Reserve(account, new(0, -payload.MaxLength));
        }
    }

    private async Task<T> StorePiecesAsync<T>(
        string key,
        Payload payload,
        Blob blob,
        string[] names,
        Func<KeyTransaction, Blob, T> decide,
        CancellationToken token
    )
    {
        string[] pending = [IndexNames.Format(Space.Garbage, key, blob.Id)];
        await Index.RunAsync(key, pending, entries => SetGarbage(entries, blob, isPending: true), token);
        bool isCommitting = false;
        try
        {
            await Blobs.WriteAsync(blob, payload.Stream, payload.CipherKey, token);
            isCommitting = true;
            return await CommitAsync(
                key,
                [.. names, .. pending],
                blob.Size,
                entries =>
                {
                    if (entries.Get(Space.Garbage, blob.Id)?.Garbage is not { IsPending: true })
                    {
                        throw new S3Exception(
                            S3Error.RequestTimeout,
                            "The upload took so long that its data was discarded."
                        );
                    }

                    entries.Set(Space.Garbage, blob.Id, null);
                    return decide(entries, blob);
                },
                CancellationToken.None
            ); // Otherwise a client that disconnects now would leave its data pending for a day.
        }
        catch (Exception e) when (!isCommitting || e is S3Exception or NoSpaceException)
        {
            // After a timeout, a piece may still arrive. The garbage collector's delay covers that.
            bool isQuiet = e is not CairnException { MayBeApplied: true };
            await Index.DeferOnFailureAsync("remove the data of a failed upload", async none =>
            {
                await (isQuiet ? Blobs.RemoveAsync(blob, none) : Task.CompletedTask);
                await Index.ForCleanup.RunAsync(
                    key,
                    pending,
                    entries => SetGarbage(entries, isQuiet ? null : blob, isPending: false),
                    none
                );
            });
            throw;
        }

        bool SetGarbage(KeyTransaction entries, Blob? data, bool isPending)
        {
            GarbageRecord? garbage = data is null
                ? null
                : new()
                {
                    Content = new() { Blobs = { data } },
                    SinceMs = Store.NowMs,
                    IsPending = isPending,
                };
            entries.Set(Space.Garbage, blob.Id, garbage is null ? null : new() { Garbage = garbage });
            return true;
        }
    }

    private async Task AccountAsync(string shard, string key, KeyTransaction committed)
    {
        if (committed.Delta is not { Objects: 0, Bytes: 0 })
        {
            await Index.Map.PublishAsync(shard, default);
            await (_owner?.Quota is null ? Task.CompletedTask : Store.RefreshUserUsageAsync(Record));
        }

        foreach ((string id, GarbageRecord garbage, long bytes) in committed.Discarded)
        {
            if (
                SizeQuota is ({ } account, long limit)
                && !Store.Ledger.TryKeepGarbage(account, Math.Max(bytes, Store.Options.InlineBytes), limit)
            )
            {
                await BucketMaintenance.CollectAsync(this, key, id, garbage, default);
            }
        }
    }

    private static void CheckQuota(BucketUsage headroom, long objects, long bytes)
    {
        if (objects > Math.Max(headroom.Objects, 0) || bytes > Math.Max(headroom.Bytes, 0))
        {
            throw new S3Exception(S3Error.QuotaExceeded, "The quota of the bucket or of its owner would be exceeded.");
        }
    }

    private static string[] GetNamesForDeletion(string key, string? versionId) =>
        [.. VersionRules.GetNames(key, versionId), IndexNames.Format(Space.Noncurrent, key)];

    private ObjectRecord? Delete(
        KeyTransaction entries,
        ObjectRecord? version,
        bool isPermanent,
        string user,
        bool bypassGovernance,
        long nowMs
    )
    {
        // A version that is not null shows that versioning has been enabled since this request began.
        if (!isPermanent && (Record.Versioning != Versioning.Unversioned || version is { IsNull: false }))
        {
            ObjectRecord marker = new() { IsDeleteMarker = true, Owner = user };
            return entries.Add(marker, Record.Versioning != Versioning.Suspended, nowMs, Store.Options.NewId());
        }

        if (version is not null)
        {
            entries.Remove(version, nowMs, bypassGovernance);
        }

        return version;
    }
}
