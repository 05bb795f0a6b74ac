namespace Cairn.S3.Iam;

/// <summary>The actions of IAM on OpenID Connect providers. IAM calls an audience a client ID.</summary>
internal static class IamProviderApi
{
    public static async Task<XElement?[]> CreateAsync(IamCall call)
    {
        ProviderRecord template = new()
        {
            Issuer = call.Query.Get("Url"),
            Audiences = { call.Query.GetList("ClientIDList").Distinct() },
            Thumbprints = { call.Query.GetList("ThumbprintList") },
            Iam = call.ParseAttributes(),
        };
        ProviderRecord provider = await call.Identities.Providers.AddAsync(template, call.Token);
        return
        [
            Element("OpenIDConnectProviderArn", IamXml.ProviderPrefix + provider.Name),
            IamXml.DescribeTags(provider.Iam),
        ];
    }

    public static Task<XElement?[]> GetAsync(IamCall call)
    {
        ProviderRecord provider = call.Provider;
        XElement?[] result =
        [
            Element("Url", provider.Issuer.Split("://", 2)[^1]),
            QueryResponse.Members("ClientIDList", provider.Audiences),
            QueryResponse.Members("ThumbprintList", provider.Thumbprints),
            IamXml.DescribeCreation(provider.Iam),
            IamXml.DescribeTags(provider.Iam),
        ];
        return Task.FromResult(result);
    }

    /// <summary>Lists all providers. IAM has no pages here, and their number is limited.</summary>
    public static async Task<XElement?[]> ListAsync(IamCall call)
    {
        List<string> arns = await call
            .Identities.Providers.ListAsync(after: "", call.Token)
            .Where(provider => !call.Store.Catalog.IsRevoked(provider))
            .Select(static provider => IamXml.ProviderPrefix + provider.Name)
            .ToListAsync(call.Token);
        return [QueryResponse.Members("OpenIDConnectProviderList", arns, static arn => Element("Arn", arn))];
    }

    public static Task AddAudienceAsync(IamCall call)
    {
        string audience = call.Query.Get("ClientID");
        return call.Identities.Providers.UpdateAsync(call.Reference, Add, call.Token);

        void Add(ProviderRecord provider)
        {
            if (!provider.Audiences.Contains(audience))
            {
                provider.Audiences.Add(audience);
            }
        }
    }

    public static Task RemoveAudienceAsync(IamCall call)
    {
        string audience = call.Query.Get("ClientID");
        return call.Identities.Providers.UpdateAsync(
            call.Reference,
            provider => provider.Audiences.Remove(audience),
            call.Token
        );
    }

    public static Task SetThumbprintsAsync(IamCall call)
    {
        string[] thumbprints = call.Query.GetList("ThumbprintList");
        return call.Identities.Providers.UpdateAsync(call.Reference, Replace, call.Token);

        void Replace(ProviderRecord provider)
        {
            provider.Thumbprints.Clear();
            provider.Thumbprints.AddRange(thumbprints);
        }
    }

    public static Task DeleteAsync(IamCall call) => call.Identities.Providers.RemoveAsync(call.Reference, call.Token);
}
