using Cairn.Buckets;
using Cairn.Buckets.Catalog;
using Cairn.Buckets.Records;
using Cairn.Common;

namespace Cairn.Admin.S3;

/// <summary>Manages the OpenID Connect providers whose tokens can be exchanged for the credentials of a role.</summary>
/// <remarks>This needs the same capabilities as <see cref="S3Admin"/>. A provider is named by its issuer or its name.</remarks>
public sealed class S3ProviderAdmin
{
    private readonly S3Admin _s3;

    internal S3ProviderAdmin(S3Admin s3) => _s3 = s3;

    /// <summary>Returns a reference to the provider that has a name now.</summary>
    public Task<ResourceReference> ResolveAsync(string provider, CancellationToken cancellationToken = default)
    {
        return _s3.RunAsync(FindAsync, cancellationToken);

        async Task<ResourceReference> FindAsync(BucketStore store)
        {
            string name = GetName(provider);
            S3CatalogView view = await store.Catalog.GetViewAsync();
            ProviderRecord record = await view.FindProviderAsync(name, cancellationToken)
                ?? throw IdentityRules.CreateNoSuchEntity("identity provider", name);
            return new ResourceReference(name, record.Id);
        }
    }

    /// <summary>Adds a provider. The roles whose trust policies name it then accept its tokens.</summary>
    /// <param name="issuer">The claim iss of its tokens: an HTTPS URL, or an HTTP URL of the loopback interface.</param>
    public Task<S3Provider> AddAsync(
        string issuer,
        S3ProviderSettings settings,
        CancellationToken cancellationToken = default
    )
    {
        ProviderRecord template = new() { Issuer = issuer };
        Apply(settings, template);
        return ChangeAsync(providers => providers.AddAsync(template, cancellationToken), cancellationToken);
    }

    /// <summary>Replaces all settings of a provider, such as its keys. Its sessions stay valid.</summary>
    public Task<S3Provider> SetAsync(
        ResourceReference provider,
        S3ProviderSettings settings,
        CancellationToken cancellationToken = default
    ) =>
        ChangeAsync(
            providers =>
                providers.UpdateAsync(Normalize(provider), record => Apply(settings, record), cancellationToken),
            cancellationToken
        );

    /// <summary>Removes a provider, which ends the sessions that its tokens have started.</summary>
    public Task<S3Provider> RemoveAsync(ResourceReference provider, CancellationToken cancellationToken = default) =>
        ChangeAsync(providers => providers.RemoveAsync(Normalize(provider), cancellationToken), cancellationToken);

    /// <summary>Lists the providers by name.</summary>
    public Task<IReadOnlyList<S3Provider>> ListAsync(CancellationToken cancellationToken = default) =>
        _s3.RunWithLatestMapAsync(
            store => new S3IdentityReader(store, cancellationToken).ListProvidersAsync(),
            cancellationToken
        );

    internal static string GetName(string nameOrIssuer) =>
        nameOrIssuer.Contains("://", StringComparison.Ordinal) ? ProviderRules.GetName(nameOrIssuer) : nameOrIssuer;

    private static ResourceReference Normalize(ResourceReference provider) =>
        provider with
        {
            Name = GetName(provider.Name),
        };

    private static void Apply(S3ProviderSettings settings, ProviderRecord provider)
    {
        if (settings.Keys is "" || settings.CaCertificates is "")
        {
            throw new AdminException(ErrorCode.InvalidArgument, "the file with the keys or the CAs is empty");
        }

        provider.Audiences.Clear();
        provider.Audiences.Add(settings.Audiences.Distinct());
        provider.Keys = settings.Keys ?? "";
        provider.CaCertificates = settings.CaCertificates ?? "";
    }

    private Task<S3Provider> ChangeAsync(Func<ProviderDirectory, Task<ProviderRecord>> change, CancellationToken token)
    {
        return _s3.RunWithLatestMapAsync(RunAsync, token);

        async Task<S3Provider> RunAsync(BucketStore store)
        {
            ProviderRecord provider = await change(store.Identities.Providers);
            return new S3IdentityReader(store, token).DescribeProvider(provider);
        }
    }
}
