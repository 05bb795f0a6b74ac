using System.Collections.Concurrent;
using System.Runtime.CompilerServices;
using System.Security.Cryptography;
using System.Xml.Linq;
using Cairn.Buckets;
using Cairn.Buckets.Catalog;
using Cairn.Buckets.Export;
using Cairn.Buckets.Index;
using Cairn.Buckets.Records;
using Cairn.Common;
using Cairn.Control;
using Cairn.Maps.Auth;

namespace Cairn.Backups.Buckets;

/// <summary>A bucket of this cluster, which is read and written without a gateway.</summary>
internal sealed class LocalBucket : ICopyBucket
{
    private const int PageSize = 1000;
    private const string EncryptionDocument = "encryption";

    private const string NeedsGatewayKey =
        $"needs a key for SSE-S3, which only {ClientCaps.S3Gateway} can read; run the command with --id s3 on a gateway's host";

    private static readonly XNamespace S3Namespace = "http://s3.amazonaws.com/doc/2006-03-01/";

    private readonly BucketStore _store;
    private readonly BucketRecord _record;
    private readonly SecretAdmin? _secrets;
    private readonly ConcurrentDictionary<string, byte[]> _masterKeys = new();

    /// <summary>The name of the key for new versions with SSE-S3, or empty if there is none yet.</summary>
    private readonly string _currentMasterKey;

    /// <summary>It notices a loss of data in the index, after which a missing version proves nothing.</summary>
    private readonly BucketMaintenance _lossDetector;

    private LocalBucket(BucketStore store, BucketRecord record, SecretAdmin? secrets, string currentMasterKey)
    {
        _store = store;
        _record = record;
        _secrets = secrets;
        _currentMasterKey = currentMasterKey;
        _lossDetector = new BucketMaintenance(store);
        Bucket = store.Open(record);
    }

    /// <summary>The bucket for reading. Writes open it again, to get the current quotas.</summary>
    public Bucket Bucket { get; }

    /// <summary>Unlike the ID of the bucket, it survives a restore under the same name.</summary>
    public string Identity =>
        CopyPlan.GetDigest($"{_record.Name} {_record.Restored?.OriginalCreatedMs ?? _record.CreatedMs}");

    public string Incarnation => CopyPlan.GetDigest($"{_record.Id} {_record.Restored?.Backup}");

    public string Prefix => "";

    /// <summary>If it is false, the copy of a null version is stored as an ordinary version.</summary>
    public bool ReplacesNullVersion { get; private init; }

    public bool HasMarkerOrigins => true;

    /// <summary>The default retention is left out, because it would lock the copies of versions that are not locked.</summary>
    public CopySettings Settings =>
        new(_record.Versioning, _record.Documents.ContainsKey(CatalogTransfer.ObjectLockDocument), null);

    /// <param name="secrets">The secrets of the gateways, or null if this client has another identity.</param>
    public static async Task<LocalBucket> OpenSourceAsync(
        BucketStore store,
        string name,
        SecretAdmin? secrets,
        CancellationToken token
    )
    {
        S3CatalogView view = await store.Catalog.GetViewAsync();
        BucketRecord record = await view.FindBucketAsync(name, token) ?? throw S3Catalog.CreateNoSuchBucket(name);
        RequireNotSuspended(store, record);
        LocalBucket source = new(store, record, secrets, currentMasterKey: "");
        source.RequireNoLoss();
        return source;
    }

    /// <summary>Creates the bucket if necessary, and enables versioning and object lock if the source has them.</summary>
    /// <param name="options">An existing bucket must have their owner, unless that is null.</param>
    public static async Task<LocalBucket> OpenDestinationAsync(
        BucketStore store,
        string name,
        BucketCopyOptions options,
        CopySettings settings,
        SecretAdmin? secrets,
        CancellationToken token
    )
    {
        string? owner = options.Owner;
        S3CatalogView view = await store.Catalog.GetViewAsync();
        BucketRecord record = await view.FindBucketAsync(name, token) ?? await CreateAsync(store, name, owner, token);
        if (owner is not null && record.Owner != owner)
        {
            throw new BackupException(
                ErrorCode.AlreadyExists,
                $"bucket '{name}' belongs to {PrintableText.Sanitize(record.Owner)}; choose another name, or omit --owner"
            );
        }

        RequireNotSuspended(store, record);
        record = await store.Catalog.UpdateBucketAsync(record, current => Configure(current, settings, options), token);
        SettingsRecord catalogSettings = await view.GetSettingsAsync(token);
        return new LocalBucket(store, record, secrets, catalogSettings.MasterKey)
        {
            ReplacesNullVersion = !options.KeepsRemoved,
        };
    }

    public IAsyncEnumerable<KeyHistory> ListAsync(string after, CancellationToken token) =>
        HistoryGrouper.GroupAsync(
            ListPagesAsync(new ListingQuery(ListingKind.Versions, PageSize, AfterKey: after), token),
            token
        );

    public async Task<IReadOnlyList<ObjectRecord>> ListVersionsAsync(string key, CancellationToken token)
    {
        List<VersionDescription> versions = await Bucket.Histories.ReadAsync(key, token);
        return versions.ConvertAll(static version => version.Attributes);
    }

    public Task<ObjectRecord> DescribeAsync(string key, ObjectRecord listed, CancellationToken token) =>
        Task.FromResult(listed);

    public async Task<bool> ExistsAsync(string key, string versionId, CancellationToken token)
    {
        ObjectRecord? version = await Bucket.FindAsync(key, versionId, token);
        RequireNoLoss();
        return version is not null;
    }

    public string? FindReadObstacle(ObjectRecord version)
    {
        if (version.Encryption is null)
        {
            return null;
        }

        if (version.Encryption.MasterKey.Length == 0)
        {
            return RemoteBucket.NeedsCustomerKey;
        }

        return _secrets is null ? NeedsGatewayKey : null;
    }

    public string? FindWriteObstacle(ObjectRecord original)
    {
        if (MustEncrypt(original) && _secrets is null)
        {
            return NeedsGatewayKey;
        }

        if (MustEncrypt(original) && _currentMasterKey.Length == 0)
        {
            return "needs a key for SSE-S3; upload any object with SSE-S3 through a gateway, which creates that key";
        }

        return ImportValidator.FindProblem(original);
    }

    public async Task<IReadOnlyList<long>> GetPartSizesAsync(string key, ObjectRecord version, CancellationToken token)
    {
        if (version.Parts == 0)
        {
            return [];
        }

        ObjectRecord stored = await Bucket.FindAsync(key, version.Id, token) ?? throw CreateMissing(version);
        IReadOnlyList<Blob> blobs = await Bucket.GetBlobsAsync(stored.Content, token);
        return [.. blobs.Select(static blob => blob.Size)];
    }

    public async Task<Stream> OpenAsync(string key, ObjectRecord version, CancellationToken token)
    {
        byte[]? cipherKey = await GetMasterKeyAsync(version.Encryption, token);
        return await Bucket.Histories.OpenDecryptedAsync(key, version.Id, cipherKey, token)
            ?? throw CreateMissing(version);
    }

    public async Task<ObjectRecord?> AddAsync(string key, NewCopy copy, ObjectRecord? latest, CancellationToken token)
    {
        ObjectRecord version = copy.Attributes.Clone();
        string random = RandomNumberGenerator.GetHexString(32, lowercase: true);
        version.Id = VersionRules.ChooseIdOfCopy(latest, version.Id, version.ModifiedMs, random);
        version.IsNull = version.IsNull && ReplacesNullVersion;
        version.Owner = _record.Owner;
        version.Parts = copy.PartSizes.Count;
        version.Encryption = MustEncrypt(version) ? new EncryptionRecord { MasterKey = _currentMasterKey } : null;

        VersionDescription description = new() { Attributes = version };
        description.Parts.Add(
            copy.PartSizes.Select(static (size, i) => new PartDescription { Number = i + 1, Size = size })
        );
        if (!version.IsDeleteMarker)
        {
            version.Grants.Add(CreateFullControl(_record.Owner));
            if (version.Parts == 0)
            {
                description.Parts.Add(new PartDescription { Size = version.Size });
            }
        }

        byte[]? cipherKey = await GetMasterKeyAsync(version.Encryption, token);
        Bucket bucket = await OpenForWritingAsync(token);
        await bucket.Histories.AddAsync(key, description, copy.Data, cipherKey, RequireUnchanged, token);
        return version;

        void RequireUnchanged(ObjectRecord? current)
        {
            if (current?.Id != latest?.Id)
            {
                throw new StaleListingException("the key is being written in the destination");
            }
        }
    }

    public async Task UpdateAsync(string key, ObjectRecord stored, ObjectRecord wanted, CancellationToken token)
    {
        string? problem = ImportValidator.FindProblem(wanted);
        if (problem is not null)
        {
            throw new BackupException(ErrorCode.InvalidArgument, $"version {wanted.Origin.VersionId} {problem}");
        }

        long nowMs = _store.NowMs;
        Bucket bucket = await OpenForWritingAsync(token);
        await bucket.ModifyAsync(key, stored.Id, Change, token);

        void Change(ObjectRecord? version)
        {
            if (version is null)
            {
                throw CreateMissing(stored);
            }

            VersionRules.RequireRetentionKept(version, wanted, nowMs);
            version.Origin = wanted.Origin;
            version.RetentionMode = wanted.RetentionMode;
            version.RetainUntilMs = wanted.RetainUntilMs;
            version.Tags.Clear();
            version.Tags.Add(wanted.Tags);
            if (wanted.LegalHold != stored.LegalHold)
            {
                version.LegalHold = wanted.LegalHold;
            }
        }
    }

    public async Task RemoveAsync(string key, ObjectRecord version, CancellationToken token)
    {
        Bucket bucket = await OpenForWritingAsync(token);
        await bucket.Histories.RemoveAsync(key, version.Id, token);
    }

    private static StaleListingException CreateMissing(ObjectRecord version) =>
        new($"version {version.GetVersionId()} is listed, but does not exist");

    private static Pair CreateFullControl(string user) => new() { Name = user, Value = "FULL_CONTROL" };

    private static Task<BucketRecord> CreateAsync(
        BucketStore store,
        string name,
        string? owner,
        CancellationToken token
    )
    {
        BucketNames.Validate(name);
        if (owner is null)
        {
            throw new BackupException(
                ErrorCode.NotFound,
                $"bucket '{name}' does not exist; pass --owner USER to create it"
            );
        }

        BucketRecord template = new()
        {
            Name = name,
            Owner = owner,
            Grants = { CreateFullControl(owner) },
        };
        BucketDefaults.DisableAcls(template);
        return store.CreateAsync(template, token);
    }

    /// <summary>Nothing is ever disabled, because the destination may be in use by now.</summary>
    private static void Configure(BucketRecord bucket, CopySettings source, BucketCopyOptions options)
    {
        if (options.KeepsRemoved)
        {
            bucket.Versioning = Versioning.Enabled;
        }
        else if (bucket.Versioning == Versioning.Unversioned)
        {
            bucket.Versioning = source.Versioning;
        }

        if (!source.HasObjectLock || bucket.Documents.ContainsKey(CatalogTransfer.ObjectLockDocument))
        {
            return;
        }

        XElement document = new(
            S3Namespace + "ObjectLockConfiguration",
            new XElement(S3Namespace + "ObjectLockEnabled", "Enabled"),
            source.DefaultRetention is null ? null : FormatRule(source.DefaultRetention)
        );
        bucket.Versioning = Versioning.Enabled;
        bucket.Documents[CatalogTransfer.ObjectLockDocument] = document.ToString(SaveOptions.DisableFormatting);
    }

    /// <summary>A rule that a gateway refuses would block the whole bucket, so it is checked like a client's.</summary>
    private static XElement FormatRule(RetentionRule rule)
    {
        bool isValidPeriod = rule is { Days: > 0 and <= 36_500, Years: null } or { Days: null, Years: > 0 and <= 100 };
        if (!isValidPeriod || rule.Mode is not (VersionRules.Governance or VersionRules.Compliance))
        {
            throw new BackupException(
                ErrorCode.NotSupported,
                "the default retention of the source is not supported; create the destination with object lock yourself"
            );
        }

        XElement retention = new(
            S3Namespace + "DefaultRetention",
            new XElement(S3Namespace + "Mode", rule.Mode),
            new XElement(S3Namespace + (rule.Days is null ? "Years" : "Days"), rule.Days ?? rule.Years)
        );
        return new XElement(S3Namespace + "Rule", retention);
    }

    private static void RequireNotSuspended(BucketStore store, BucketRecord record)
    {
        if (store.Catalog.IsSuspended(record))
        {
            throw new S3Exception(
                S3Error.UserSuspended,
                $"The bucket '{record.Name}' is suspended since a lockout; see 'cairn s3 review'."
            );
        }
    }

    private void RequireNoLoss()
    {
        if (_lossDetector.IsSuspended)
        {
            throw new BackupException(
                ErrorCode.Refused,
                $"the pool s3 has lost data, and a copy of bucket '{_record.Name}' would repeat that loss in the "
                    + "destination; restore what 'cairn loss ls' lists, and acknowledge the loss"
            );
        }
    }

    private bool MustEncrypt(ObjectRecord original) =>
        !original.IsDeleteMarker
        && (original.Encryption is not null || _record.Documents.ContainsKey(EncryptionDocument));

    private async Task<Bucket> OpenForWritingAsync(CancellationToken token)
    {
        S3CatalogView view = await _store.Catalog.GetViewAsync();
        BucketRecord? current = await view.FindBucketAsync(_record.Name, token);
        if (current?.Id != _record.Id)
        {
            throw S3Catalog.CreateNoSuchBucket(_record.Name);
        }

        RequireNotSuspended(_store, current);
        UserRecord? owner = await view.FindUserAsync(current.Owner, token);
        if (owner is { IsSuspended: true })
        {
            throw new S3Exception(S3Error.UserSuspended, "The owner of the bucket is suspended.");
        }

        return _store.Open(current, owner);
    }

    private async Task<byte[]?> GetMasterKeyAsync(EncryptionRecord? encryption, CancellationToken token)
    {
        if (encryption is null)
        {
            return null;
        }

        if (_masterKeys.TryGetValue(encryption.MasterKey, out byte[]? cached))
        {
            return cached;
        }

        try
        {
            return _masterKeys.GetOrAdd(encryption.MasterKey, await _secrets!.GetAsync(encryption.MasterKey, token));
        }
        catch (AdminException e) when (e.Reason == ErrorCode.NotFound)
        {
            throw new BackupException(ErrorCode.SecretLost, $"the key for SSE-S3 has been lost: {e.Message}", e);
        }
    }

    private async IAsyncEnumerable<ListedVersion> ListPagesAsync(
        ListingQuery query,
        [EnumeratorCancellation] CancellationToken token
    )
    {
        while (true)
        {
            BucketListing page = await Bucket.ListAsync(query, token);
            foreach (ListedItem item in page.Items)
            {
                yield return new ListedVersion(item.Key, item.Object!);
            }

            if (!page.IsTruncated)
            {
                yield break;
            }

            query = query with { AfterKey = page.Items[^1].Key, AfterId = page.Items[^1].Object!.Id };
        }
    }
}
