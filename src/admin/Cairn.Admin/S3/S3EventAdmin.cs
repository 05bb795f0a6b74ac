using System.Security.Cryptography;
using System.Security.Cryptography.X509Certificates;
using Cairn.Admin.Encryption;
using Cairn.Buckets;
using Cairn.Buckets.Catalog;
using Cairn.Buckets.Events;
using Cairn.Buckets.Records;
using Cairn.Common;
using Cairn.Maps.Auth;

namespace Cairn.Admin.S3;

/// <summary>Manages the webhooks (endpoints) to which buckets send events, and the events that wait for them.</summary>
/// <remarks>This needs the same capabilities as the creation of access keys; see <see cref="S3Admin"/>.</remarks>
public sealed class S3EventAdmin
{
    private const int MaxCaLength = 64 << 10;

    private readonly S3Admin _s3;
    private readonly ServiceKeyring _keyring;

    internal S3EventAdmin(MonitorConnection monitors)
    {
        _s3 = new S3Admin(monitors);
        _keyring = new ServiceKeyring(ServiceKeyOwner.S3, monitors);
    }

    /// <summary>Defines an endpoint. If it replaces another, the events that wait are sent to the new one.</summary>
    /// <param name="name">1 to 64 letters, digits and characters from "._-". It is the last part of its ARNs.</param>
    /// <param name="replace">Whether an endpoint of that name may exist. None of its settings is kept.</param>
    /// <exception cref="AdminException">A setting is invalid, a user does not exist, or the name is taken.</exception>
    public Task<S3Endpoint> AddEndpointAsync(
        string name,
        S3EndpointSettings settings,
        bool replace = false,
        CancellationToken cancellationToken = default
    )
    {
        EndpointRecord record = new()
        {
            Name = name,
            Url = settings.Url,
            TrustedCas = settings.TrustedCas is null ? "" : ExtractCertificates(settings.TrustedCas),
            Users = { settings.Users?.Distinct() ?? [] },
        };
        return _s3.RunWithLatestMapAsync(AddAsync, cancellationToken);

        async Task<S3Endpoint> AddAsync(BucketStore store)
        {
            SecretSealer seal = await _s3.GetSealerAsync(cancellationToken);
            string bearerToken = settings.BearerToken ?? "";
            EndpointRecord added = await store.Endpoints.AddAsync(
                record,
                bearerToken,
                seal,
                replace,
                cancellationToken
            );
            return Describe(added, isInEffect: true);
        }
    }

    /// <summary>Lists the endpoints by name.</summary>
    public Task<IReadOnlyList<S3Endpoint>> ListEndpointsAsync(CancellationToken cancellationToken = default)
    {
        return _s3.RunWithLatestMapAsync(ListAsync, cancellationToken);

        async Task<IReadOnlyList<S3Endpoint>> ListAsync(BucketStore store)
        {
            List<S3Endpoint> endpoints = [];
            await foreach (EndpointRecord record in store.Catalog.ListEndpointsAsync(cancellationToken))
            {
                string? secret = await store.Endpoints.TryReadTokenAsync(
                    record,
                    _keyring.TryUnsealAsync,
                    cancellationToken
                );
                endpoints.Add(Describe(record, isInEffect: secret is not null));
            }

            return endpoints;
        }
    }

    /// <summary>
    /// Removes an endpoint and the rules of all buckets that name it, also if only those exist. The gateways then
    /// discard the events that wait for it.
    /// </summary>
    /// <param name="confirm">Confirms that, if any bucket has such a rule.</param>
    /// <exception cref="AdminException">
    /// Neither the endpoint nor such a rule exists, or a confirmation is needed.
    /// </exception>
    public Task<CommandOutcome> RemoveEndpointAsync(
        string name,
        bool confirm = false,
        CancellationToken cancellationToken = default
    )
    {
        return _s3.RunAsync(RemoveAsync, cancellationToken);

        async Task<CommandOutcome> RemoveAsync(BucketStore store)
        {
            int bucketCount = await store
                .Catalog.ListBucketsAsync(cancellationToken)
                .CountAsync(bucket => bucket.SendsTo(name), cancellationToken);
            if (bucketCount > 0 && !confirm)
            {
                throw new AdminException(
                    ErrorCode.ConfirmationRequired,
                    $"{bucketCount} bucket(s) send events to the endpoint '{name}'; run 'cairn s3 event ls' to list "
                        + "them, and pass --yes-i-really-mean-it to remove their rules and discard the events that wait"
                );
            }

            S3CatalogView view = await store.Catalog.GetViewAsync();
            if (bucketCount == 0 && await view.FindEndpointAsync(name, cancellationToken) is null)
            {
                throw new AdminException(ErrorCode.NotFound, $"the endpoint '{name}' does not exist");
            }

            await store.Endpoints.RemoveAsync(name, cancellationToken);
            return CreateOutcome($"removed the endpoint {name}, and its rules in {bucketCount} bucket(s)");
        }
    }

    /// <summary>Counts the undelivered events for each bucket and each endpoint that its rules name.</summary>
    public Task<IReadOnlyList<S3EventBacklog>> ListBacklogsAsync(CancellationToken cancellationToken = default)
    {
        return _s3.RunAsync(ListAsync, cancellationToken);

        async Task<IReadOnlyList<S3EventBacklog>> ListAsync(BucketStore store)
        {
            List<S3EventBacklog> backlogs = [];
            IAsyncEnumerable<BucketRecord> buckets = store.Catalog.ListBucketsAsync(cancellationToken);
            await foreach (BucketRecord bucket in buckets.Where(static bucket => bucket.Notifications.Count > 0))
            {
                Dictionary<string, EventBacklog> counted = await store
                    .Open(bucket)
                    .Events.CountAsync(cancellationToken);
                foreach (string endpoint in bucket.ListEndpoints())
                {
                    backlogs.Add(Describe(bucket.Name, endpoint, counted.GetValueOrDefault(endpoint)));
                }
            }

            return backlogs;
        }
    }

    /// <summary>Discards the events that a bucket has not yet delivered to an endpoint. Its rules are kept.</summary>
    /// <param name="key">The key whose events are discarded, or null for all keys.</param>
    /// <param name="confirm">Confirms that the endpoint never gets those events.</param>
    /// <exception cref="AdminException">The bucket does not exist, or <paramref name="confirm"/> is false.</exception>
    public Task<CommandOutcome> DiscardAsync(
        string bucket,
        string endpoint,
        string? key,
        bool confirm,
        CancellationToken cancellationToken = default
    )
    {
        return _s3.RunAsync(RunAsync, cancellationToken);

        async Task<CommandOutcome> RunAsync(BucketStore store)
        {
            BucketEvents queue = store.Open(await S3Admin.GetBucketAsync(store, bucket, cancellationToken)).Events;
            if (!confirm)
            {
                throw new AdminException(
                    ErrorCode.ConfirmationRequired,
                    $"the endpoint '{endpoint}' would never get these events; pass --yes-i-really-mean-it to proceed"
                );
            }

            long count = key is null
                ? await DiscardAllAsync(queue, endpoint, cancellationToken)
                : await queue.DiscardAsync(key, endpoint, cancellationToken);
            return CreateOutcome($"discarded {count} event(s) of bucket {bucket} for the endpoint {endpoint}");
        }
    }

    internal static string DescribeRule(NotificationRule rule) =>
        $"{string.Join(", ", rule.Events)} of the keys '{rule.Prefix}*{rule.Suffix}' to the endpoint {rule.Endpoint}";

    /// <summary>Lists the endpoints that are not in effect.</summary>
    internal async Task<IEnumerable<LostSecret>> ListLostSecretsAsync(CancellationToken token)
    {
        IReadOnlyList<S3Endpoint> endpoints = await ListEndpointsAsync(token);
        return endpoints
            .Where(static endpoint => !endpoint.IsInEffect)
            .Select(static endpoint => new LostSecret(
                "endpoint",
                endpoint.Name,
                EndpointDirectory.FormatRemedy(endpoint.Name)
            ));
    }

    private static async Task<long> DiscardAllAsync(BucketEvents queue, string endpoint, CancellationToken token)
    {
        long count = 0;
        List<string> keys = await queue.ListKeysAsync(endpoint, after: "", onShardSkipped: null, token);
        while (keys.Count > 0)
        {
            long[] counts = await Task.WhenAll(keys.Select(key => queue.DiscardAsync(key, endpoint, token)));
            count += counts.Sum();
            keys = await queue.ListKeysAsync(endpoint, after: keys[^1], onShardSkipped: null, token);
        }

        return count;
    }

    /// <summary>Returns the certificates in a PEM text, so that a private key beside them is not stored.</summary>
    private static string ExtractCertificates(string pem)
    {
        X509Certificate2Collection certificates = [];
        try
        {
            certificates.ImportFromPem(pem);
        }
        catch (CryptographicException e)
        {
            throw new AdminException(ErrorCode.InvalidArgument, $"a certificate of the CA is invalid: {e.Message}");
        }

        string extracted = certificates.ExportCertificatePems();
        if (certificates.Count == 0 || extracted.Length > MaxCaLength)
        {
            throw new AdminException(
                ErrorCode.InvalidArgument,
                "the CA must be up to 64 KiB of certificates in PEM format"
            );
        }

        return extracted;
    }

    private static S3Endpoint Describe(EndpointRecord record, bool isInEffect) =>
        new(record.Name, record.Url, record.HasToken, HasCa: record.TrustedCas.Length > 0, record.Users, isInEffect);

    private static S3EventBacklog Describe(string bucket, string endpoint, EventBacklog? backlog)
    {
        if (backlog is null)
        {
            return new S3EventBacklog(bucket, endpoint, Events: 0, Oldest: null, OldestKey: null);
        }

        DateTimeOffset oldest = Timestamp.FromUnixMs(backlog.OldestMs);
        return new S3EventBacklog(bucket, endpoint, backlog.Count, oldest, backlog.OldestKey);
    }

    private static CommandOutcome CreateOutcome(string message) => new(message, Epoch: 0, Osd: null, Pool: null);
}
