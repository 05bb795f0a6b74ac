using Cairn.Buckets.Catalog;
using Cairn.Control;
using Cairn.S3.Sessions;

namespace Cairn.S3.Iam;

/// <summary>The actions of IAM on access keys.</summary>
internal static class IamKeyApi
{
    public static async Task<XElement?[]> CreateAsync(IamCall call)
    {
        // A key that creates another for its own user must not thereby shed its restriction or its expiry, even if
        // it has assumed a role for that.
        AccessKeyRecord? creatingKey = await call.S3.Authenticator.FindPermanentKeyAsync();
        AccessKeyRecord? predecessor = creatingKey?.User == call.Holder.Name ? creatingKey : null;

        ServiceKey serviceKey = await call.S3.Gateway.Keyring.GetCurrentAsync(call.Token);
        string secret = NewAccessKey.GenerateSecret();
        NewAccessKey key = new(NewAccessKey.GenerateId(), secret, serviceKey.Seal)
        {
            Restriction = predecessor?.Restriction ?? "",
            ExpiresMs = predecessor?.ExpiresMs ?? 0,
            CreatedBy = GetOrigin(call.S3.Authenticator.Credential!),
        };
        AccessKeyRecord created = await call.Store.Users.AddKeyAsync(call.Reference, key, call.Token);
        return [Element("AccessKey", IamXml.Describe(key.Id, created), Element("SecretAccessKey", secret))];
    }

    public static async Task<XElement?[]> ListAsync(IamCall call)
    {
        IEnumerable<string> ids = call.Resource.Get<UserRecord>().AccessKeys;
        IamPage page = await call.ListAsync(ids, static id => id, DescribeAsync);
        return page.Format("AccessKeyMetadata");

        async Task<object?> DescribeAsync(string id)
        {
            AccessKeyRecord? key = await call.S3.View.FindKeyAsync(id, call.Token);
            bool isListed = key is not null && key.User == call.Holder.Name && !call.Store.Catalog.IsRevoked(key);
            return isListed ? IamXml.Describe(id, key!) : null;
        }
    }

    public static Task UpdateAsync(IamCall call)
    {
        bool isActive = call.Query.GetChoice("Status", "Active", "Inactive") == "Active";
        return call.Store.Users.SetKeyActiveAsync(
            call.Holder.Name,
            call.Query.Get("AccessKeyId"),
            isActive,
            call.Token
        );
    }

    public static Task DeleteAsync(IamCall call) =>
        call.Store.Users.RemoveKeyAsync(call.Holder.Name, call.Query.Get("AccessKeyId"), call.Token);

    /// <summary>Returns the permanent access key behind a credential or, if it has none, the temporary one.</summary>
    private static string GetOrigin(ICredential credential)
    {
        if (credential is SessionCredential temporary)
        {
            return temporary.Session.Record.AccessKey?.Name ?? temporary.Session.AccessKey;
        }

        return ((AccessKeyCredential)credential).Id;
    }
}
