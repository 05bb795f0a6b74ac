using Cairn.Buckets.Administration;
using Cairn.Buckets.Catalog;
using Cairn.Buckets.Compression;
using Cairn.Buckets.Data;
using Cairn.Buckets.Events;
using Cairn.Buckets.Export;
using Cairn.Buckets.Index;
using Cairn.Common;

namespace Cairn.Buckets;

/// <summary>Data to store.</summary>
/// <param name="Stream">Must throw instead of ending if the data turns out to be invalid.</param>
/// <param name="MaxLength">An upper bound on its length.</param>
/// <param name="CipherKey">The key to encrypt it with.</param>
public sealed record Payload(Stream Stream, long MaxLength, byte[]? CipherKey = null)
{
    /// <summary>A manifest is never compressed, so that the garbage collector can always read it.</summary>
    internal bool IsManifest { get; init; }
}

/// <summary>A version together with what a lifecycle rule needs to know about its siblings.</summary>
public readonly record struct VersionState(ObjectRecord Version, bool IsLatest, bool IsOnly);

/// <summary>
/// The objects of one bucket. Each key is linearizable. Callbacks run on the state that the write is conditional on,
/// possibly several times, and refuse the write by throwing <see cref="S3Exception"/>.
/// </summary>
public sealed class Bucket
{
    /// <summary>The number of uploads that are aborted at once after the bucket has been removed.</summary>
    private const int AbortBatch = 100;

    /// <summary>
    /// A request that has taken longer than this, usually because it has waited for its client, checks the
    /// configuration again.
    /// </summary>
    internal static readonly TimeSpan ConfigLifetime = TimeSpan.FromMilliseconds(100);

    private readonly UserRecord? _owner;
    private readonly ulong _lockoutIdAtOpen;

    /// <summary>
    /// The timestamp from before the configuration was read. A request may have waited between that and opening this bucket.
    /// </summary>
    private readonly long _readAt;

    /// <summary>The timestamp at which the credential and the configuration were last known to be valid.</summary>
    private long _validatedAt;

    internal Bucket(
        BucketStore store,
        BucketRecord record,
        UserRecord? owner,
        ShardMap map,
        BlobStore blobs,
        long readAt
    )
    {
        Store = store;
        Record = record;
        Blobs = blobs;
        _owner = owner;
        _readAt = readAt;
        _validatedAt = readAt;
        _lockoutIdAtOpen = store.Catalog.LockoutId;
        Index = new BucketIndex(map, store.Time, CancelRemovalAsync, Quotas.HasAny ? AccountAsync : null);
    }

    public BucketRecord Record { get; }

    /// <summary>What the request was authenticated with, which must still be valid when it commits.</summary>
    public ICredential? Credential { get; set; }

    /// <summary>
    /// Describes the client's request for the events of its writes: who has sent it, and which event it causes unless
    /// it is a deletion. If this is null, as for imports and administrators, only lifecycle rules cause events.
    /// </summary>
    public Func<EventRecord>? DescribeRequest { get; set; }

    public BucketEvents Events => new(this);

    public MultipartUploads Uploads => new(this);

    public ChangeFeed Changes => new(this);

    public KeyHistories Histories => new(this);

    internal bool IsVersioned => Record.Versioning == Versioning.Enabled;

    internal BucketStore Store { get; }

    internal BucketIndex Index { get; }

    /// <summary>
    /// The index for a client's changes. A client can make them wait for each other, so they are validated again if they have
    /// waited.
    /// </summary>
    internal BucketIndex ClientIndex => Index.WithConfirmation(RevalidateIfStaleAsync);

    internal BlobStore Blobs { get; }

    internal CompressingBlobStore PlainBlobs => new(Blobs);

    internal EventRecorder Recorder => new(this);

    private BucketQuotas Quotas => new(Record, _owner);

    /// <summary>Gets a version, which can be a delete marker.</summary>
    /// <param name="versionId">Null for the latest.</param>
    public Task<ObjectRecord?> FindAsync(string key, string? versionId, CancellationToken token) =>
        Index.RunAsync(key, VersionRules.GetNames(key, versionId), entries => entries.Find(versionId), token);

    /// <summary>Gets the blobs of a version: one, or one for each part.</summary>
    public async ValueTask<IReadOnlyList<Blob>> GetBlobsAsync(Content content, CancellationToken token)
    {
        Blob? manifest = content.Manifest;
        if (manifest is null)
        {
            return content.Blobs;
        }

        Content? listed = Store.Manifests.Find(manifest.Id);
        if (listed is null)
        {
            listed = await ReadManifestAsync(manifest, token);
            Store.Manifests.Add(manifest.Id, listed);
        }

        return listed.Blobs;
    }

    /// <inheritdoc cref="CompressingBlobStore.ReadAsync"/>
    public IAsyncEnumerable<ReadOnlyMemory<byte>> ReadAsync(
        IReadOnlyList<Blob> blobs,
        long offset,
        long length,
        byte[]? cipherKey,
        CancellationToken token
    ) => PlainBlobs.ReadAsync(blobs, offset, length, cipherKey, token);

    public Task<BucketListing> ListAsync(ListingQuery query, CancellationToken token) =>
        BucketListing.ReadAsync(Index, query, token);

    /// <summary>Waits until the shard that owns a key answers. It reads none of the shard's entries.</summary>
    public Task WaitForShardAsync(string key, CancellationToken token) =>
        Index.Map.ReadAsync(key, addSteps: null, token);

    /// <summary>Counts the objects and bytes exactly, with one read for each shard.</summary>
    /// <param name="publish">Whether to update the total for quotas too.</param>
    public async Task<BucketUsage> GetUsageAsync(bool publish, CancellationToken token)
    {
        BucketUsage total = default;
        await foreach (IndexShard shard in Index.Map.WalkAsync(token))
        {
            total += ShardMap.GetUsage(shard);
            if (publish)
            {
                await Index.Map.PublishAsync(shard.Id, token);
            }
        }

        return total;
    }

    /// <summary>Stores a payload as the latest version of a key, and returns that version.</summary>
    /// <param name="describe">Returns the object's attributes after the payload has been read.</param>
    /// <param name="check">Gets the latest version, or null if there is none, and throws to refuse the write.</param>
    public Task<ObjectRecord> PutAsync(
        string key,
        Payload payload,
        Func<ObjectRecord> describe,
        Action<ObjectRecord?>? check,
        CancellationToken token
    )
    {
        // The commit checks this too, but only after the data has been received.
        Recorder.RequireRoomForCreation(key);

        // A small object is stored in its index entry instead of the data pool.
        bool isInline = payload.MaxLength <= Store.Options.InlineBytes;

        // StoreAsync writes the data as a blob, reads these index entries of the key, and then calls AddVersion on
        // them.
        string[] entryNames = VersionRules.GetNames(key);
        return StoreAsync(key, payload, isInline, entryNames, AddVersion, token);

        ObjectRecord AddVersion(KeyTransaction entries, Blob blob)
        {
            check?.Invoke(entries.GetLatest());

            ObjectRecord added = describe().Clone();
            added.Size = blob.Size;
            added.Content = new Content { Blobs = { blob } };

            // The blob's ID is random, so it also supplies the random digits of the version ID.
            ObjectRecord version = entries.Add(added, IsVersioned, Store.NowMs, random: blob.Id);
            Recorder.RecordCreation(entries, version);
            return version;
        }
    }

    /// <summary>Changes the attributes of a version, such as its tags.</summary>
    /// <param name="change">
    /// Gets a copy of the version, or null if there is none. It must throw for null and for a delete marker.
    /// </param>
    public Task<ObjectRecord> ModifyAsync(
        string key,
        string? versionId,
        Action<ObjectRecord?> change,
        CancellationToken token
    )
    {
        BucketClosure.RequireOpen(Record, Store);
        return ClientIndex.RunAsync(
            key,
            VersionRules.GetNames(key, versionId),
            entries => ModifyVersion(entries, key, versionId, change),
            token
        );
    }

    /// <summary>
    /// Deletes a version. Without an ID, a bucket that has ever had versioning gets a delete marker instead.
    /// </summary>
    /// <param name="versionId">Null for the latest version.</param>
    /// <param name="user">The owner of the delete marker, if one is added.</param>
    /// <param name="check">Gets the version, if it exists, and throws to refuse the deletion.</param>
    /// <returns>The new delete marker or the deleted version, or null if there was nothing to delete.</returns>
    public Task<ObjectRecord?> DeleteAsync(
        string key,
        string? versionId,
        string user,
        bool bypassGovernance,
        Action<ObjectRecord>? check,
        CancellationToken token
    )
    {
        return CommitAsync(
            key,
            GetNamesForDeletion(key, versionId),
            bytes: 0,
            entries => DeleteVersion(entries, versionId, user, bypassGovernance, check),
            token
        );
    }

    /// <summary>
    /// Applies a lifecycle rule to a version if it is still due. A current object is deleted as if no ID were given.
    /// </summary>
    /// <param name="isDue">Returns whether the rule applies to the version in its present state.</param>
    /// <returns>Whether it was deleted. Versions under object lock are not.</returns>
    public Task<bool> ExpireAsync(
        string key,
        string versionId,
        long nowMs,
        Func<VersionState, bool> isDue,
        CancellationToken token
    )
    {
        return Index.ForCleanup.RunAsync(
            key,
            GetNamesForDeletion(key, versionId),
            entries => ExpireIfDue(entries, versionId, nowMs, isDue),
            token
        );
    }

    /// <inheritdoc cref="BucketStore.RemoveAsync"/>
    public async Task RemoveAsync(params IReadOnlyList<CommitCondition> conditions)
    {
        // The open uploads of a removed bucket no longer count toward the quota. So aborting them cannot be left to
        // maintenance, and the removal cannot be canceled.
        await Store.WithConditions(conditions).RemoveAsync(Record, CancellationToken.None);

        bool hasSizeQuota = Quotas.GetSizeLimit().Account is not null;
        if (hasSizeQuota)
        {
            await Index.DeferOnFailureAsync("abort the uploads of a removed bucket", AbortUploadsAsync);
        }
    }

    /// <summary>
    /// Refuses to continue if the request was authorized or planned under a configuration that has since changed.
    /// </summary>
    /// <param name="bytes">
    /// The size of the request's data. Only small requests can be fast enough to skip the check.
    /// </param>
    public async Task RevalidateAsync(long bytes, CancellationToken token)
    {
        // A quick request can still rely on the configuration with which it has started.
        bool isSmall = bytes <= Store.Options.InlineBytes;
        if (isSmall && WasReadRecently())
        {
            return;
        }

        long startedAt = Store.Time.GetTimestamp();
        S3CatalogView view = await Store.Catalog.GetViewAsync();
        if (Credential is not null)
        {
            await Credential.RequireValidAsync(view, token);
        }

        UserRecord? owner = await view.FindUserAsync(Record.Owner, token);
        if (owner is { IsSuspended: true })
        {
            throw new S3Exception(S3Error.UserSuspended, "The owner of the bucket is suspended.");
        }

        BucketRecord? current = await view.FindBucketAsync(Record.Name, token);
        RequireUnchanged(current);
        Volatile.Write(ref _validatedAt, startedAt);
    }

    /// <summary>
    /// Returns the result of a read for a client, provided that the client still has its rights. A client can delay its own
    /// reads, and would otherwise get what was written after it has lost them.
    /// </summary>
    /// <exception cref="S3Exception">The credential or the configuration of the bucket has changed.</exception>
    public async ValueTask<T> ConfirmAsync<T>(Task<T> read, CancellationToken token)
    {
        T result = await read;
        await RevalidateIfStaleAsync(token);
        return result;
    }

    /// <summary>Applies the quotas before any data is received.</summary>
    /// <returns>The greatest length that the upload can have.</returns>
    public async Task<long> LimitLengthAsync(string key, long minLength, long maxLength, CancellationToken token)
    {
        BucketClosure.RequireOpen(Record, Store);
        BucketUsage headroom = await Store.GetHeadroomAsync(Record, _owner, token);
        long room = Math.Max(headroom.Bytes, 0);
        if (maxLength > room)
        {
            // The upload may replace the key's null version, which would free that version's space.
            ObjectRecord? nullVersion = await FindAsync(key, VersionRules.NullId, token);
            room += nullVersion?.Size ?? 0;
        }

        BucketQuotas.RequireRoom(new BucketUsage(Objects: 0, Bytes: room), addedObjects: 0, addedBytes: minLength);
        return Math.Min(room, maxLength);
    }

    /// <summary>
    /// Returns the record for a new blob of up to this size, or null if it is not to be compressed. It describes the
    /// worst case, so that the blob's pending garbage entry covers all pieces that can be written.
    /// </summary>
    internal CompressionRecord? PlanCompression(long maxSize) =>
        Record.IsCompressed ? FrameLayout.DescribeWorstCase(maxSize, Store.Options.FrameBytes) : null;

    internal async Task<Content> ReadManifestAsync(Blob manifest, CancellationToken token)
    {
        using MemoryStream data = new((int)manifest.Size);
        var chunks = ReadAsync([manifest], offset: 0, manifest.Size, cipherKey: null, token);
        await foreach (ReadOnlyMemory<byte> chunk in chunks)
        {
            data.Write(chunk.Span);
        }

        return Content.Parser.ParseFrom(data.GetBuffer());
    }

    /// <summary>Commits a change to the index entries of a key, unless it would exceed a quota.</summary>
    /// <remarks>The headroom is the number of objects and bytes that the quotas still allow to be added.</remarks>
    /// <param name="entryNames">The entries that the change probably reads.</param>
    /// <param name="bytes">The size of the data that it adds.</param>
    /// <param name="decide">
    /// Makes the change, and returns the result of this method. It can be called several times.
    /// </param>
    internal async Task<T> CommitAsync<T>(
        string key,
        string[] entryNames,
        long bytes,
        Func<KeyTransaction, T> decide,
        CancellationToken token
    )
    {
        BucketClosure.RequireOpen(Record, Store);

        // This throws if the credentials or the bucket's configuration have changed since the request was authorized.
        // A small request skips the check if the bucket was opened recently.
        await RevalidateAsync(bytes, token);

        // Commits in progress may not be in the published usage yet, so each reserves its share in the ledger of this
        // process. Reserve returns what the other commits have reserved.
        BucketUsage thisCommit = new(Objects: 1, bytes);
        string? account = Quotas.GetCommitAccount();
        BucketUsage otherCommits = Store.Ledger.Reserve(account, thisCommit);
        try
        {
            BucketUsage headroom = await Store.GetHeadroomAsync(Record, _owner, token);
            headroom -= otherCommits;
            return await ClientIndex.RunAsync(key, Recorder.AddCounterName(key, entryNames), Decide, token);

            T Decide(KeyTransaction entries) => DecideWithinQuota(entries, decide, headroom);
        }
        finally
        {
            Store.Ledger.Release(account, thisCommit);
        }
    }

    /// <summary>
    /// Stores a payload as a blob, and commits an index change that refers to it. An inline blob is part of the index
    /// entry. Any other is cut into pieces, which are objects in the data pool.
    /// </summary>
    /// <param name="isInline">Whether the data is stored in the index entry, and so has no pieces.</param>
    /// <param name="entryNames">The index entries that the change probably reads.</param>
    /// <param name="decide">
    /// Makes the change, and returns the result of this method. It can be called several times.
    /// </param>
    internal async Task<T> StoreAsync<T>(
        string key,
        Payload payload,
        bool isInline,
        string[] entryNames,
        Func<KeyTransaction, Blob, T> decide,
        CancellationToken token
    )
    {
        // Writing the blob replaces its maximum size with the actual one.
        Blob blob = new()
        {
            Id = Store.Options.NewId(),
            Size = payload.MaxLength,
            IsEncrypted = payload.CipherKey is not null,
        };
        if (isInline)
        {
            // Setting this field makes the write collect the data in the blob itself.
            blob.Inline = ByteString.Empty;
            await Blobs.WriteAsync(blob, payload.Stream, payload.CipherKey, token);
            Invariant.Require(
                blob.Inline.Length == SegmentCipher.GetStoredSize(blob),
                $"the inline data of key '{key}' does not match its size of {blob.Size} bytes"
            );

            return await CommitAsync(key, entryNames, blob.Size, entries => decide(entries, blob), token);
        }

        blob.Compression = payload.IsManifest ? null : PlanCompression(payload.MaxLength);

        // Pieces use space before their commit is checked against the quota, so the uploads in progress are limited
        // separately. Reserve returns the total of the other uploads. This one's own size is checked at its commit.
        (string? account, long maxBytes) = Quotas.GetSizeLimit();
        BucketUsage thisUpload = new(Objects: 0, payload.MaxLength);
        try
        {
            BucketUsage otherUploads = Store.Ledger.Reserve(account, thisUpload);
            if (otherUploads.Bytes > maxBytes)
            {
                throw new S3Exception(S3Error.SlowDown, "The uploads in progress exceed the quota.");
            }

            return await StorePiecesAsync(key, payload, blob, entryNames, decide, token);
        }
        finally
        {
            Store.Ledger.Release(account, thisUpload);
        }
    }

    /// <summary>Runs a decision, and refuses it if its changes add more than the headroom.</summary>
    private static T DecideWithinQuota<T>(KeyTransaction entries, Func<KeyTransaction, T> decide, BucketUsage headroom)
    {
        bool hadCurrentObject = entries.Get(Space.Current) is not null;
        T result = decide(entries);
        ObjectRecord? version = result as ObjectRecord;
        BucketUsage delta = entries.Delta;

        // A delete marker is always allowed to hide an object.
        bool hidesObject = hadCurrentObject && version is { IsDeleteMarker: true };
        long addedObjects = hidesObject ? 0 : delta.Objects;

        // The parts of a multipart upload have already been counted.
        bool isFromParts = version is not null && version.UploadId.Length > 0;
        long addedBytes = isFromParts ? 0 : delta.Bytes;

        BucketQuotas.RequireRoom(headroom, addedObjects, addedBytes);
        return result;
    }

    /// <summary>Returns whether the failure of a commit proves that it was not applied.</summary>
    private static bool IsDefiniteRefusal(Exception failure) => failure is S3Exception or NoSpaceException;

    /// <summary>Returns the names of a version's entries, and of the version that may become the latest.</summary>
    internal static string[] GetNamesForDeletion(string key, string? versionId) =>
        [.. VersionRules.GetNames(key, versionId), IndexNames.Format(Space.Noncurrent, key)];

    /// <summary>
    /// Removes the pending garbage entry of a blob, so that the garbage collector leaves its pieces alone. It throws if
    /// the collector has already claimed the blob.
    /// </summary>
    internal static void RemovePendingGarbage(KeyTransaction entries, Blob blob)
    {
        GarbageRecord? garbage = entries.Get(Space.Garbage, blob.Id)?.Garbage;
        if (garbage is not { IsPending: true })
        {
            throw new S3Exception(S3Error.RequestTimeout, "The upload took so long that its data was discarded.");
        }

        entries.Set(Space.Garbage, blob.Id, entry: null);
    }

    /// <summary>Replaces a version with a changed copy, and returns the copy. Only its attributes may change.</summary>
    private ObjectRecord ModifyVersion(
        KeyTransaction entries,
        string key,
        string? versionId,
        Action<ObjectRecord?> change
    )
    {
        ObjectRecord? stored = entries.Find(versionId);
        ObjectRecord? version = stored?.Clone();

        // The callback must throw if the version is null (it does not exist) or is a delete marker.
        change(version);
        Invariant.Require(
            stored is not null && version is { IsDeleteMarker: false },
            $"a change to key '{key}' was accepted, although the version is not an object"
        );
        Invariant.Require(
            version.Id == stored.Id && version.Size == stored.Size && Equals(version.Content, stored.Content),
            $"a change to the attributes of key '{key}' has altered the version {stored.Id} itself"
        );

        entries.Replace(version);
        Recorder.RecordChange(entries, version);
        return version;
    }

    /// <summary>
    /// Hides a version behind a delete marker or removes it. Returns false if object lock forbids that.
    /// </summary>
    private bool TryExpire(KeyTransaction entries, ObjectRecord version, bool isCurrentObject, long nowMs)
    {
        // Object lock forbids only the removal of a version, and a current object may merely be hidden behind a
        // delete marker.
        if (!isCurrentObject && version.IsLocked(nowMs, bypassGovernance: false))
        {
            return false;
        }

        if (isCurrentObject && NeedsDeleteMarker(version))
        {
            ObjectRecord marker = AddDeleteMarker(entries, Record.Owner, nowMs);
            Recorder.RecordExpiry(entries, EventNames.ExpiredWithMarker, marker);
        }
        else
        {
            entries.Remove(version, nowMs, bypassGovernance: false);
            Recorder.RecordExpiry(entries, EventNames.Expired, version);
        }

        return true;
    }

    /// <summary>
    /// Throws if the bucket has been removed or reconfigured since it was opened. A bucket with another ID is a new one
    /// that has taken the name of this one.
    /// </summary>
    private void RequireUnchanged(BucketRecord? current)
    {
        if (current is null || current.Id != Record.Id)
        {
            throw S3Catalog.CreateNoSuchBucket(Record.Name);
        }

        bool isUnchanged = Store.Catalog.LockoutId == _lockoutIdAtOpen && WriteSettings.AreEqual(Record, current);
        if (!isUnchanged)
        {
            throw new S3Exception(
                S3Error.SlowDown,
                "The configuration of the bucket changed during the request. Send it again."
            );
        }
    }

    /// <summary>
    /// Expires a version if it exists and a lifecycle rule applies to it, and returns whether it did.
    /// </summary>
    private bool ExpireIfDue(KeyTransaction entries, string versionId, long nowMs, Func<VersionState, bool> isDue)
    {
        bool isLatest = entries.GetLatest()?.Id == versionId;
        ObjectRecord? version = entries.Find(versionId);
        if (version is null)
        {
            return false;
        }

        bool isOnlyVersion = isLatest && entries.Get(Space.Noncurrent) is null;
        if (!isDue(new VersionState(version, isLatest, isOnlyVersion)))
        {
            return false;
        }

        bool isCurrentObject = isLatest && !version.IsDeleteMarker;
        return TryExpire(entries, version, isCurrentObject, nowMs);
    }

    /// <summary>
    /// Deletes a version or adds a delete marker, and returns that record, or null if there was nothing to delete.
    /// </summary>
    private ObjectRecord? DeleteVersion(
        KeyTransaction entries,
        string? versionId,
        string user,
        bool bypassGovernance,
        Action<ObjectRecord>? check
    )
    {
        // Without an ID, this finds the latest version. The caller's check can throw to refuse the deletion.
        ObjectRecord? version = entries.Find(versionId);
        if (version is not null)
        {
            check?.Invoke(version);
        }

        long nowMs = Store.NowMs;

        // With versioning, a deletion that names no version only hides the key behind a delete marker.
        bool isByKeyOnly = versionId is null;
        if (isByKeyOnly && NeedsDeleteMarker(version))
        {
            ObjectRecord marker = AddDeleteMarker(entries, user, nowMs);
            Recorder.RecordDeletion(entries, EventNames.DeletedWithMarker, marker);
            return marker;
        }

        if (version is not null)
        {
            entries.Remove(version, nowMs, bypassGovernance);
            Recorder.RecordDeletion(entries, EventNames.Deleted, version);
        }

        return version;
    }

    /// <summary>
    /// Records a blob as pending garbage, writes its pieces, and commits it. If this process dies before the commit,
    /// the garbage collector removes the pieces.
    /// </summary>
    /// <remarks>
    /// The commit removes the garbage entry, so at any moment the blob belongs to either the index or the garbage
    /// collector, and never to both.
    /// </remarks>
    /// <param name="entryNames">The index entries that the commit probably reads.</param>
    /// <param name="decide">Makes the change that refers to the blob, and returns the result of this method.</param>
    private async Task<T> StorePiecesAsync<T>(
        string key,
        Payload payload,
        Blob blob,
        string[] entryNames,
        Func<KeyTransaction, Blob, T> decide,
        CancellationToken token
    )
    {
        // The garbage entry covers the stored size of the blob, which is still that of the worst case at this point.
        long coveredBytes = SegmentCipher.GetStoredSize(blob);
        string[] garbageNames = [IndexNames.Format(Space.Garbage, key, blob.Id)];
        await Index.RunAsync(key, garbageNames, entries => SetGarbage(entries, blob, isPending: true), token);

        Blob[] written = [blob];
        T result;
        bool hasStartedCommit = false;
        try
        {
            await PlainBlobs.WriteAsync(blob, payload.Stream, payload.CipherKey, token);

            Invariant.Require(
                SegmentCipher.GetStoredSize(blob) <= coveredBytes,
                $"blob {blob.Id} of key '{key}' has pieces that its garbage entry does not cover"
            );

            if (await Blobs.FindLostAsync(written, token) is not null)
            {
                throw new S3Exception(S3Error.RequestTimeout, "An earlier part of the upload is no longer stored.");
            }

            // The commit cannot be canceled, or a client that disconnects now would leave its data pending for a day.
            hasStartedCommit = true;
            string[] allNames = [.. entryNames, .. garbageNames];
            result = await CommitAsync(key, allNames, blob.Size, TakeOver, CancellationToken.None);
        }
        catch (Exception e) when (!hasStartedCommit || IsDefiniteRefusal(e))
        {
            // The commit was certainly not applied, so no object refers to the blob. After any other failure, the
            // commit may still take effect, so the data must stay.
            await Index.DeferOnFailureAsync("remove the data of a failed upload", cleanupToken =>
                DiscardFailedUploadAsync(key, blob, e, cleanupToken)
            );
            throw;
        }

        await Blobs.RequireIntactAfterCommitAsync(written);
        return result;

        T TakeOver(KeyTransaction entries)
        {
            Blobs.RequireNoNewLoss(written);
            return TakeOverBlob(entries, key, blob, decide);
        }
    }

    /// <summary>Removes the pending garbage entry of a blob, and makes the change that refers to the blob.</summary>
    private T TakeOverBlob<T>(KeyTransaction entries, string key, Blob blob, Func<KeyTransaction, Blob, T> decide)
    {
        RemovePendingGarbage(entries, blob);
        T result = decide(entries, blob);
        Invariant.Require(
            !entries.Discards(blob.Id),
            $"blob {blob.Id} of key '{key}' would belong to both the index and the garbage collector"
        );

        return result;
    }

    /// <summary>Removes the pieces of a blob that was not committed, or leaves them to the garbage collector.</summary>
    private async Task DiscardFailedUploadAsync(string key, Blob blob, Exception failure, CancellationToken token)
    {
        string[] entryNames = [IndexNames.Format(Space.Garbage, key, blob.Id)];
        if (failure is CairnException { MayBeApplied: true })
        {
            // After a timeout, a piece may still arrive. The garbage collector's delay covers that.
            await Index.ForCleanup.RunAsync(key, entryNames, LeaveToCollector, token);
            return;
        }

        await Blobs.RemoveUncommittedAsync(blob, token);
        await Index.ForCleanup.UpdateAsync(key, entryNames, RemoveGarbageEntry, token);

        GarbageRecord LeaveToCollector(KeyTransaction entries) => SetGarbage(entries, blob, isPending: false);

        void RemoveGarbageEntry(KeyTransaction entries) => entries.Set(Space.Garbage, blob.Id, entry: null);
    }

    /// <summary>Records a blob as garbage from now on, and returns the record.</summary>
    /// <param name="isPending">Whether its writer can still commit it.</param>
    private GarbageRecord SetGarbage(KeyTransaction entries, Blob blob, bool isPending)
    {
        GarbageRecord garbage = new()
        {
            Content = new Content { Blobs = { blob } },
            SinceMs = Store.NowMs,
            IsPending = isPending,
        };
        entries.Set(Space.Garbage, blob.Id, new IndexEntry { Garbage = garbage });
        return garbage;
    }

    /// <summary>
    /// Publishes the usage after a commit to a bucket that has a quota. If the commit has discarded more data than can
    /// remain as garbage, that data is removed at once.
    /// </summary>
    private async Task AccountAsync(string shardId, string key, KeyTransaction committed)
    {
        BucketUsage delta = committed.Delta;
        bool hasUsageChanged = delta.Objects != 0 || delta.Bytes != 0;
        if (hasUsageChanged)
        {
            // This rereads the shard's usage and updates the bucket's total. The commit is done, so it is not canceled.
            await Index.Map.Usage.PublishAsync(shardId, delta);
            if (Quotas.HasOwnerQuota)
            {
                await Store.RefreshUserUsageAsync(Record);
            }
        }

        // Replaced or deleted data (garbage) normally remains for a while, so that downloads in progress can finish.
        // Under a quota on the size, TryKeepAsGarbage charges it to a limited allowance, and fails if that is used up.
        foreach (KeyTransaction.DiscardedData data in committed.Discarded)
        {
            if (!TryKeepAsGarbage(data))
            {
                await CollectAtOnceAsync(key, data);
            }
        }
    }

    private async Task CollectAtOnceAsync(string key, KeyTransaction.DiscardedData data)
    {
        try
        {
            await BucketMaintenance.CollectAsync(this, key, data.Id, data.Garbage, CancellationToken.None);
        }
        catch (FencedException)
        {
            // A loss may have undone the commit. If it has not, the garbage entry remains for the collector.
        }
    }

    /// <summary>
    /// Returns whether discarded data may remain for a while, and if so charges it to the quota on the size.
    /// </summary>
    private bool TryKeepAsGarbage(KeyTransaction.DiscardedData data)
    {
        (string? account, long limit) = Quotas.GetSizeLimit();
        if (account is null)
        {
            // No quota limits the size.
            return true;
        }

        long chargedBytes = Math.Max(data.Bytes, Store.Options.InlineBytes);
        return Store.Ledger.TryKeepGarbage(account, chargedBytes, limit);
    }

    /// <summary>Cancels any attempt to remove the bucket, or throws if the bucket has been removed.</summary>
    private Task CancelRemovalAsync(CancellationToken token) =>
        Store.Catalog.UpdateBucketAsync(Record, static bucket => bucket.Removal = "", token);

    private async Task AbortUploadsAsync(CancellationToken token)
    {
        while (true)
        {
            BucketListing page = await ListAsync(new ListingQuery(ListingKind.Uploads, AbortBatch), token);
            if (page.Items.Count == 0)
            {
                return;
            }

            var aborts = page.Items.Select(upload => Uploads.AbortIfOpenAsync(upload.Key, upload.Object!.Id, token));
            await Task.WhenAll(aborts);
        }
    }

    private Task RevalidateIfStaleAsync(CancellationToken token)
    {
        TimeSpan age = Store.Time.GetElapsedTime(Volatile.Read(ref _validatedAt));
        return age > ConfigLifetime ? RevalidateAsync(bytes: 0, token) : Task.CompletedTask;
    }

    private bool WasReadRecently() => Store.Time.GetElapsedTime(_readAt) <= ConfigLifetime;

    /// <summary>Returns whether a deletion without a version ID adds a delete marker, or removes the version.</summary>
    private bool NeedsDeleteMarker(ObjectRecord? latest)
    {
        if (Record.Versioning != Versioning.Unversioned)
        {
            return true;
        }

        // A version other than the null version shows that versioning has been enabled since this request began.
        return latest is { IsNull: false };
    }

    private ObjectRecord AddDeleteMarker(KeyTransaction entries, string user, long nowMs)
    {
        ObjectRecord marker = new() { IsDeleteMarker = true, Owner = user };
        bool isVersioned = Record.Versioning != Versioning.Suspended;
        return entries.Add(marker, isVersioned, nowMs, Store.Options.NewId());
    }
}
