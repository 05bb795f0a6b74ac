using Cairn.Buckets.Policies;

namespace Cairn.Buckets.Catalog;

/// <summary>The access key that a request was signed with, as it was stored at that time.</summary>
public sealed record AccessKeyCredential(string Id, AccessKeyRecord Record, Caller Caller) : ICredential
{
    public CredentialSources Sources => new(AccessKey: Id);

    /// <summary>As in AWS, a request that began before its key expired may finish.</summary>
    public async ValueTask RequireValidAsync(S3CatalogView view, CancellationToken token)
    {
        AccessKeyRecord? key = await view.FindKeyAsync(Id, token);
        if (key is null || key.IsInactive || !AccessKeySecrets.IsSameKey(Record, key))
        {
            throw new S3Exception(S3Error.AccessDenied, "The access key was removed or disabled during the request.");
        }

        UserRecord? user = await view.FindUserAsync(Record.User, token);
        if (user is null || user.IsSuspended)
        {
            throw new S3Exception(S3Error.AccessDenied, "The user was removed or suspended during the request.");
        }

        Caller current = await Callers.ForKeyAsync(view, user, key, token);
        Callers.RequireSameRights(Caller, current);
    }
}
