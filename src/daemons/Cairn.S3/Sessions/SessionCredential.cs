using Cairn.Buckets.Catalog;

namespace Cairn.S3.Sessions;

/// <summary>The session that a request was signed with, and the rights that it had at that time.</summary>
internal sealed record SessionCredential(Session Session, Caller Caller, S3Catalog Catalog) : ICredential
{
    public CredentialSources Sources =>
        new(Session.Record.AccessKey?.Name, Session.Record.Role?.Name, Session.Record.Provider?.Name);

    /// <summary>As in AWS, a request that began before its session expired may finish.</summary>
    public async ValueTask RequireValidAsync(S3CatalogView view, CancellationToken token)
    {
        Caller current = await Session.GetCallerAsync(Catalog, view, token);
        Callers.RequireSameRights(Caller, current);
    }
}
