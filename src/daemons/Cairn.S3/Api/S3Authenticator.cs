using System.Runtime.CompilerServices;
using Cairn.Buckets.Catalog;
using Cairn.Common;
using Cairn.Control;
using Cairn.S3.Sessions;

namespace Cairn.S3.Api;

/// <summary>
/// Establishes who makes a request, by verifying its signature with the secret of its access key. A request is
/// anonymous until that has succeeded. What its user may do is decided by <see cref="S3Authorizer"/>.
/// </summary>
internal sealed class S3Authenticator(S3Call call)
{
    /// <summary>The secrets that have been unsealed. Each is forgotten when the catalog's cache drops its record.</summary>
    private static readonly ConditionalWeakTable<AccessKeyRecord, SigningSecret> Secrets = [];

    public Caller Caller => Credential?.Caller ?? Caller.Anonymous;

    /// <summary>Null if the request is anonymous.</summary>
    public ICredential? Credential { get; private set; }

    public RequestSignature? VerifiedSignature { get; private set; }

    /// <summary>The verifier of the body's chunks, if the request was signed with Signature Version 4.</summary>
    public ChunkSigner? Signer { get; private set; }

    /// <summary>
    /// Verifies a signature, and adopts its user. Without a signature, the request remains anonymous.
    /// </summary>
    public async Task AuthenticateAsync(RequestSignature? signature)
    {
        if (signature is null)
        {
            return;
        }

        // A temporary access key is not in the catalog, so it is unknown without its token.
        string? token = signature.SessionToken;
        Credential = string.IsNullOrEmpty(token)
            ? await VerifyAccessKeyAsync(signature)
            : await VerifySessionAsync(signature, token);

        // A POST form is authenticated after its bucket has been opened.
        call.Bucket?.Credential = Credential;
    }

    /// <summary>Returns the permanent key that has signed the request, or that has obtained its session.</summary>
    /// <returns>Null for an anonymous request, and for a session that was obtained with a provider's token.</returns>
    public async ValueTask<AccessKeyRecord?> FindPermanentKeyAsync()
    {
        if (Credential is AccessKeyCredential permanent)
        {
            return permanent.Record;
        }

        SessionReference? origin = (Credential as SessionCredential)?.Session.Record.AccessKey;
        if (origin is null)
        {
            return null;
        }

        AccessKeyRecord? key = await call.View.FindKeyAsync(origin.Name, call.Token);
        Require(key?.Id == origin.Id, AccessDenied, "The access key of the session has been removed.");
        return key;
    }

    private async ValueTask<ICredential> VerifySessionAsync(RequestSignature signature, string token)
    {
        Session session = call.Gateway.Sessions.Open(signature.AccessKey, token);
        Signer = signature.Verify(new SigningSecret(session.Record.Secret));
        VerifiedSignature = signature;
        Require(call.NowMs < session.Record.ExpiresMs, ExpiredToken, "The session token has expired.");

        S3Catalog catalog = call.Gateway.Store.Catalog;
        Caller caller = await session.GetCallerAsync(catalog, call.View, call.Token);
        return new SessionCredential(session, caller, catalog);
    }

    private async ValueTask<ICredential> VerifyAccessKeyAsync(RequestSignature signature)
    {
        AccessKeyRecord? key = await call.View.FindKeyAsync(signature.AccessKey, call.Token);
        Require(key is not null, InvalidAccessKeyId, "The access key does not exist.");
        Require(!call.Gateway.Store.Catalog.IsRevoked(key), InvalidAccessKeyId, "The access key does not exist.");
        UserRecord? user = await call.View.FindUserAsync(key.User, call.Token);
        Require(user is not null, InvalidAccessKeyId, "The access key does not exist.");

        SigningSecret secret = await ReadSecretAsync(signature.AccessKey, key);

        // Verify throws if the signature is wrong, so only the holder of the key learns why it is refused.
        Signer = signature.Verify(secret);
        VerifiedSignature = signature;
        Require(!user.IsSuspended, UserSuspended, "The user is suspended.");
        Require(!key.IsInactive, InvalidAccessKeyId, "The access key is disabled.");
        bool hasExpired = key.ExpiresMs != 0 && key.ExpiresMs <= call.Gateway.Store.NowMs;
        Require(!hasExpired, InvalidAccessKeyId, "The access key has expired.");

        Caller caller = await Callers.ForKeyAsync(call.View, user, key, call.Token);
        return new AccessKeyCredential(signature.AccessKey, key, caller);
    }

    /// <summary>Unseals a key's secret. If that fails, the gateway reports the error to the cluster's health.</summary>
    private async ValueTask<SigningSecret> ReadSecretAsync(string id, AccessKeyRecord key)
    {
        if (Secrets.TryGetValue(key, out SigningSecret? known))
        {
            return known;
        }

        string? secret = await AccessKeySecrets.TryReadAsync(id, key, call.Gateway.Keyring.TryUnsealAsync, call.Token);
        if (secret is null)
        {
            throw new AdminException(
                ErrorCode.SecretLost,
                $"the secret of the access key {id} is unreadable; {AccessKeySecrets.FormatRemedy(id, key.User)}"
            );
        }

        return Secrets.GetOrAdd(key, new SigningSecret(secret));
    }
}
