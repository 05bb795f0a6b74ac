namespace Cairn.S3.Iam;

/// <summary>
/// The actions of IAM on the tags of users, roles, policies and providers. Tags do not affect access.
/// </summary>
internal static class IamTagApi
{
    public static Task AddAsync(IamCall call)
    {
        Pair[] tags = call.Query.GetTags();
        return ReplaceAsync(call, [.. tags.Select(static tag => tag.Name)], tags);
    }

    public static Task RemoveAsync(IamCall call) => ReplaceAsync(call, call.Query.GetList("TagKeys"), added: []);

    public static async Task<XElement?[]> ListAsync(IamCall call)
    {
        IamAttributes? iam = call.Resource.Record switch
        {
            ManagedPolicyRecord policy => policy.Iam,
            ProviderRecord provider => provider.Iam,
            _ => call.Holder.Iam,
        };
        IEnumerable<Pair> tags = iam?.Tags ?? [];
        IamPage page = await call.ListAsync(
            tags,
            static tag => tag.Name,
            static tag => IamPage.Of(IamXml.DescribeTag(tag))
        );
        return page.Format("Tags");
    }

    private static Task ReplaceAsync(IamCall call, string[] removedKeys, Pair[] added)
    {
        return call.Resource.Record switch
        {
            ManagedPolicyRecord => call.Identities.Policies.UpdateAttributesAsync(call.Reference, Change, call.Token),
            ProviderRecord => call.Identities.Providers.UpdateAsync(call.Reference, ChangeProvider, call.Token),
            _ => (Task)call.Identities.UpdateAttributesAsync(call.Identity, Change, call.Token),
        };

        void ChangeProvider(ProviderRecord provider)
        {
            provider.Iam ??= new IamAttributes();
            Change(provider.Iam);
        }

        void Change(IamAttributes iam)
        {
            Pair[] kept = [.. iam.Tags.Where(tag => !removedKeys.Contains(tag.Name))];
            iam.Tags.Clear();
            iam.Tags.AddRange(kept);
            iam.Tags.AddRange(added);
        }
    }
}
