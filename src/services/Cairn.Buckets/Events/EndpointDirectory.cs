using System.Runtime.CompilerServices;
using System.Text;
using Cairn.Buckets.Catalog;

namespace Cairn.Buckets.Events;

/// <summary>A bucket that has notification rules.</summary>
/// <param name="IsRemoved">Whether only its index remains. Its last events are still delivered.</param>
public readonly record struct NotifyingBucket(BucketRecord Record, bool IsRemoved);

/// <summary>
/// The webhooks that the administrator has defined. They are the only URLs that a gateway sends events to.
/// </summary>
public readonly struct EndpointDirectory(BucketStore store)
{
    private const int MaxNameLength = 64;
    private const int MaxUrlLength = 2048;
    private const int MaxTokenLength = 8192;

    public static bool IsValidName(string name) =>
        name.Length is > 0 and <= MaxNameLength
        && name.All(static c => char.IsAsciiLetterOrDigit(c) || c is '.' or '_' or '-');

    /// <summary>Returns whether the buckets of a user can send events to an endpoint.</summary>
    public static bool Admits(EndpointRecord endpoint, string user) =>
        endpoint.Users.Count == 0 || endpoint.Users.Contains(user);

    /// <summary>Returns a name that an administrator can paste into a shell, whatever a thief has stored.</summary>
    public static string FormatName(string name) => IsValidName(name) ? name : "NAME";

    /// <summary>
    /// Says how to put an endpoint into effect again after <see cref="TryReadTokenAsync"/> has failed.
    /// </summary>
    public static string FormatRemedy(string name) =>
        $"run 'cairn s3 endpoint add {FormatName(name)} URL --replace' with your own copy of its settings, "
        + $"or 'cairn s3 endpoint rm {FormatName(name)}'";

    /// <summary>Stores an endpoint, and returns its record.</summary>
    /// <param name="settings">Its name, its URL, and optionally its CAs and users.</param>
    /// <param name="bearerToken">Up to 8,192 printable ASCII characters, or empty for none.</param>
    /// <param name="replace">Whether an endpoint of that name may exist.</param>
    /// <exception cref="S3Exception">A setting is invalid, a user does not exist, or the name is taken.</exception>
    public Task<EndpointRecord> AddAsync(
        EndpointRecord settings,
        string bearerToken,
        SecretSealer seal,
        bool replace,
        CancellationToken token
    )
    {
        Validate(settings, bearerToken);
        EndpointRecord endpoint = new(settings)
        {
            SealedToken = ByteString.CopyFrom(seal(Encoding.UTF8.GetBytes(bearerToken), GetContext(settings))),
            HasToken = bearerToken.Length > 0,
            LockoutId = store.Catalog.LockoutId,
        };
        return store.Catalog.UpdateAsync(ApplyAsync, token);

        async Task<EndpointRecord> ApplyAsync(CatalogTransaction transaction)
        {
            foreach (string user in endpoint.Users)
            {
                await transaction.GetUserAsync(user);
            }

            string entryName = S3Catalog.Endpoints + endpoint.Name;
            EndpointRecord? existing = await transaction.GetAsync<EndpointRecord>(entryName);
            if (existing is not null && !replace)
            {
                throw new S3Exception(
                    S3Error.EntityAlreadyExists,
                    $"The endpoint '{endpoint.Name}' already exists; pass --replace to replace all of its settings."
                );
            }

            transaction.Set(entryName, endpoint);
            return endpoint;
        }
    }

    /// <summary>
    /// Removes an endpoint, and then the rules that name it. If that is interrupted, it can be repeated.
    /// </summary>
    public async Task RemoveAsync(string name, CancellationToken token)
    {
        await store.Catalog.UpdateAsync(RemoveRecordAsync, token);
        await foreach (BucketRecord bucket in store.Catalog.ListBucketsAsync(token))
        {
            if (bucket.SendsTo(name))
            {
                await RemoveRulesAsync(bucket, name, token);
            }
        }

        Task<bool> RemoveRecordAsync(CatalogTransaction transaction)
        {
            transaction.Remove(S3Catalog.Endpoints + name);
            return Task.FromResult(true);
        }
    }

    /// <summary>Returns the bearer token of an endpoint, which is empty if it has none.</summary>
    /// <returns>
    /// Null if the endpoint is not in effect: it predates a lockout, was altered, or the monitors have lost its key.
    /// </returns>
    public async Task<string?> TryReadTokenAsync(
        EndpointRecord endpoint,
        SecretUnsealer unseal,
        CancellationToken token
    )
    {
        if (endpoint.LockoutId != store.Catalog.LockoutId)
        {
            return null;
        }

        byte[]? secret = await unseal(endpoint.SealedToken.Memory, GetContext(endpoint), token);
        return secret is null ? null : Encoding.UTF8.GetString(secret);
    }

    /// <summary>Lists the buckets that have notification rules. That reads the records of all buckets.</summary>
    public async IAsyncEnumerable<NotifyingBucket> ListBucketsAsync([EnumeratorCancellation] CancellationToken token)
    {
        await foreach (BucketRecord bucket in store.Catalog.ListBucketsAsync(token))
        {
            if (bucket.Notifications.Count > 0)
            {
                yield return new NotifyingBucket(bucket, IsRemoved: false);
            }
        }

        await foreach (OrphanRecord orphan in store.Catalog.ListOrphansAsync(token))
        {
            if (orphan.Bucket?.Notifications.Count > 0)
            {
                yield return new NotifyingBucket(orphan.Bucket, IsRemoved: true);
            }
        }
    }

    /// <summary>Binds the token to all settings, so that a client without the service key cannot change any.</summary>
    private static string GetContext(EndpointRecord endpoint) =>
        string.Join(
            '\0',
            "endpoint",
            endpoint.Name,
            endpoint.Url,
            string.Join(',', endpoint.Users),
            endpoint.TrustedCas
        );

    private static void Validate(EndpointRecord settings, string bearerToken)
    {
        Require(
            IsValidName(settings.Name),
            $"The endpoint name '{settings.Name}' is not 1 to 64 letters, digits and the characters '.', '_' and '-'."
        );

        bool isUrl = Uri.TryCreate(settings.Url, UriKind.Absolute, out Uri? url) && url.Scheme is "http" or "https";
        Require(isUrl, "The URL of an endpoint must have the form http[s]://HOST[:PORT][/PATH].");
        Require(settings.Url.Length <= MaxUrlLength, $"The URL of an endpoint can have {MaxUrlLength} characters.");
        Require(url!.UserInfo.Length == 0, "The URL of an endpoint cannot contain credentials; use a bearer token.");
        Require(settings.TrustedCas.Length == 0 || url.Scheme == "https", "A CA applies only to an https URL.");

        bool isToken = bearerToken.Length <= MaxTokenLength && bearerToken.All(static c => c is > ' ' and <= '~');
        Require(isToken, $"A bearer token has up to {MaxTokenLength} printable ASCII characters, and no spaces.");
    }

    private static void Require(bool isValid, string message)
    {
        if (!isValid)
        {
            throw new S3Exception(S3Error.InvalidArgument, message);
        }
    }

    private async Task RemoveRulesAsync(BucketRecord bucket, string endpoint, CancellationToken token)
    {
        try
        {
            await store.Catalog.UpdateBucketAsync(bucket, RemoveRules, token);
        }
        catch (S3Exception e) when (e.Error == S3Error.NoSuchBucket)
        {
            // The bucket has just been removed.
        }

        void RemoveRules(BucketRecord current)
        {
            NotificationRule[] kept = [.. current.Notifications.Where(rule => rule.Endpoint != endpoint)];
            current.Notifications.Clear();
            current.Notifications.Add(kept);
        }
    }
}
