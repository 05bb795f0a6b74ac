using System.Text;
using Cairn.Buckets.Catalog;
using Cairn.S3.Api;
using Cairn.S3.Sessions;
using Microsoft.IdentityModel.Tokens;

namespace Cairn.S3.Iam;

/// <summary>The actions of STS, which issue temporary credentials. None of them writes anything.</summary>
/// <remarks>Source: AWS Security Token Service API Reference.</remarks>
internal static class StsApi
{
    private const string Service = "sts";
    private const int MinSeconds = 900;

    // These are AWS's default and limit for a session that has the rights of its user.
    private const int DefaultUserSeconds = 12 * 3600;
    private const int MaxUserSeconds = 36 * 3600;

    /// <summary>MinIO's guides pass this to the SDKs that require a role.</summary>
    private const string PlaceholderRole = "arn:xxx:xxx:xxx:xxxx";

    private static readonly string[] RoleParameters = ["RoleArn", "RoleSessionName", "DurationSeconds", "Policy"];

    public static readonly IReadOnlyDictionary<string, QueryAction> Actions = new Dictionary<string, QueryAction>
    {
        ["AssumeRole"] = new(Service, [.. RoleParameters, "ExternalId"], AssumeRoleAsync),
        ["AssumeRoleWithWebIdentity"] = new(Service, [.. RoleParameters, "WebIdentityToken"], AssumeWithTokenAsync)
        {
            NeedsSignature = false,
        },
        ["GetCallerIdentity"] = new(Service, [], GetCallerIdentityAsync),
        ["GetSessionToken"] = new(Service, ["DurationSeconds"], GetSessionTokenAsync),
    };

    private static async Task<XElement?[]?> AssumeRoleAsync(S3Call call, QueryRequest query)
    {
        if (query.Find("RoleArn") is null or "" or PlaceholderRole)
        {
            return [IssueForUser(call, query, RoleDirectory.DefaultSessionSeconds)];
        }

        AccessKeyCredential key = GetAccessKey(call);
        string? externalId = query.Find("ExternalId");
        if (externalId is not null)
        {
            call.PolicyContext.Values["sts:externalid"] = externalId;
        }

        SessionRecord session = await StartRoleSessionAsync(call, query, call.Caller);
        BindToKey(session, key);
        return [Issue(call, session), DescribeRoleUser(session)];
    }

    private static async Task<XElement?[]?> AssumeWithTokenAsync(S3Call call, QueryRequest query)
    {
        WebIdentityToken token = WebIdentityToken.Parse(query.Get("WebIdentityToken"));
        ProviderRecord provider = await FindProviderAsync(call, token.ClaimedIssuer)
            ?? throw new S3Exception(
                InvalidIdentityToken,
                "The issuer of the token is not a registered identity provider."
            );
        SecurityKey[] keys = await call.Gateway.ProviderKeys.GetAsync(provider, token.KeyId, call.Token);
        WebIdentity identity = await token.VerifyAsync(provider, keys, call.NowMs);

        Dictionary<string, string[]> attributes = Caller.CreateAttributes(("aws:PrincipalType", "FederatedUser"));
        TokenClaims.AddTo(attributes, provider.Name, identity.Claims);
        Caller federated = new()
        {
            Name = null,
            Principals = [$"oidc-provider/{provider.Name}"],
            Attributes = attributes,
        };

        // The trust policy may have changed while the keys were downloaded.
        await call.RefreshViewAsync();
        SessionRecord session = await StartRoleSessionAsync(call, query, federated);
        session.Provider = new SessionReference { Name = provider.Name, Id = provider.Id };
        session.Claims.AddRange(identity.Claims);
        return
        [
            Issue(call, session),
            DescribeRoleUser(session),
            Element("SubjectFromWebIdentityToken", identity.Subject),
            Element("Audience", identity.Audience),
            Element("Provider", provider.Issuer),
        ];
    }

    private static Task<XElement?[]?> GetSessionTokenAsync(S3Call call, QueryRequest query) =>
        Task.FromResult<XElement?[]?>([IssueForUser(call, query, DefaultUserSeconds)]);

    /// <summary>
    /// As in AWS, this needs no permission. Tools take the account from the ARN, so this one includes it.
    /// </summary>
    private static async Task<XElement?[]?> GetCallerIdentityAsync(S3Call call, QueryRequest query)
    {
        XElement account = Element("Account", Arns.Account);
        SessionRecord? session = (call.Authenticator.Credential as SessionCredential)?.Session.Record;
        if (session?.Role is not null)
        {
            string sessionArn = $"arn:aws:sts::{Arns.Account}:{Session.GetPrincipal(session)}";
            return [Element("UserId", Session.GetUserId(session)), account, Element("Arn", sessionArn)];
        }

        string name = call.User!;
        UserRecord? user = await call.View.FindUserAsync(name, call.Token);
        string arn = $"arn:aws:iam::{Arns.Account}:user{Arns.GetPath(user?.Iam)}{name}";
        return [Element("UserId", name), account, Element("Arn", arn)];
    }

    /// <summary>
    /// Issues credentials that have at most the rights of the request's access key, so no Allow is needed.
    /// </summary>
    private static XElement IssueForUser(S3Call call, QueryRequest query, int defaultSeconds)
    {
        AccessKeyCredential key = GetAccessKey(call);
        string userArn = call.Caller.Attributes[Caller.ArnKey].Single();
        AccessRequest asked = call.PolicyContext.CreateRequest(call.Caller, "sts:GetSessionToken", userArn);
        if (AccessEvaluator.IsExplicitlyDenied(asked, bucket: null))
        {
            throw QueryApi.CreateAccessDenied(asked.Action.Name);
        }

        SessionRecord session = StartSession(call, query, defaultSeconds, MaxUserSeconds);
        BindToKey(session, key);
        return Issue(call, session);
    }

    /// <summary>Authorizes a caller to assume the role that the request names, and describes the session.</summary>
    private static async Task<SessionRecord> StartRoleSessionAsync(S3Call call, QueryRequest query, Caller caller)
    {
        string sessionName = query.Get("RoleSessionName");
        Require(
            sessionName.Length is >= 2 and <= 64 && IdentityRules.IsValidName(sessionName),
            InvalidArgument,
            "RoleSessionName must be 2 to 64 letters, digits and characters from _+=,.@-."
        );
        call.PolicyContext.Values["sts:rolesessionname"] = sessionName;

        string arn = Arns.Normalize(query.Get("RoleArn"));
        Require(
            arn.HasPrefix($"{Arns.IamPrefix}role/"),
            InvalidArgument,
            $"RoleArn must be {Arns.IamPrefix}role/NAME."
        );

        // Only a caller who may assume a role learns that it exists.
        string action = $"{Service}:{query.Action}";
        RoleRecord role = await call.View.FindRoleAsync(arn.Split('/')[^1], call.Token)
            ?? throw QueryApi.CreateAccessDenied(action);
        AccessRequest asked = call.PolicyContext.CreateRequest(caller, action, IamXml.GetArn(role));
        QueryApi.RequireAllowed(AccessEvaluator.DecideTrust(asked, Callers.GetTrustPolicy(role)), asked);

        SessionRecord session = StartSession(call, query, RoleDirectory.DefaultSessionSeconds, role.MaxSessionSeconds);
        session.Role = new SessionReference { Name = role.Name, Id = role.Id };
        session.RoleRevokedMs = role.RevokedMs;
        session.Name = sessionName;
        return session;
    }

    private static SessionRecord StartSession(S3Call call, QueryRequest query, int defaultSeconds, int maxSeconds)
    {
        string policy = query.Find("Policy") ?? "";
        if (policy != "")
        {
            Require(
                Encoding.UTF8.GetByteCount(policy) <= SessionTokens.MaxPolicyBytes,
                PackedPolicyTooLarge,
                $"The policy of a session can have {SessionTokens.MaxPolicyBytes} bytes."
            );
            Policy.Parse(policy, PolicyKind.Identity);
        }

        int seconds = query.FindNumber("DurationSeconds", MinSeconds, maxSeconds) ?? defaultSeconds;
        long nowMs = call.NowMs;
        return new SessionRecord
        {
            IssuedMs = nowMs,
            ExpiresMs = (nowMs / 1000 * 1000) + (seconds * 1000L),
            Policy = policy,
        };
    }

    /// <summary>A session cannot obtain another, because it could then prolong itself, or shed its policy.</summary>
    private static AccessKeyCredential GetAccessKey(S3Call call) =>
        call.Authenticator.Credential as AccessKeyCredential
        ?? throw new S3Exception(AccessDenied, "Temporary credentials cannot be used to obtain others.");

    private static void BindToKey(SessionRecord session, AccessKeyCredential key)
    {
        session.AccessKey = new SessionReference { Name = key.Id, Id = key.Record.Id };
        if (key.Record.ExpiresMs != 0)
        {
            session.ExpiresMs = Math.Min(session.ExpiresMs, key.Record.ExpiresMs);
        }
    }

    /// <returns>Null unless a provider with exactly this issuer is in effect.</returns>
    private static async Task<ProviderRecord?> FindProviderAsync(S3Call call, string issuer)
    {
        string name = issuer.Split("://", 2)[^1].TrimEnd('/');
        ProviderRecord? provider = await call.View.FindProviderAsync(name, call.Token);
        bool isInEffect =
            provider is not null && provider.Issuer == issuer && !call.Gateway.Store.Catalog.IsRevoked(provider);
        return isInEffect ? provider : null;
    }

    private static XElement Issue(S3Call call, SessionRecord session)
    {
        TemporaryCredentials credentials = call.Gateway.Sessions.Issue(session);
        return Element(
            "Credentials",
            Element("AccessKeyId", credentials.AccessKey),
            Element("SecretAccessKey", credentials.Secret),
            Element("SessionToken", credentials.Token),
            Element("Expiration", IamXml.FormatTime(credentials.ExpiresMs))
        );
    }

    private static XElement DescribeRoleUser(SessionRecord session) =>
        Element(
            "AssumedRoleUser",
            Element("Arn", Arns.StsPrefix + Session.GetPrincipal(session)),
            Element("AssumedRoleId", Session.GetUserId(session))
        );
}
