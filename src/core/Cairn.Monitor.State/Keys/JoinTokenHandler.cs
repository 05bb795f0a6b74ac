using System.Collections.Immutable;
using Cairn.Maps;
using Cairn.Maps.Auth;
using Cairn.Maps.Commands;
using Cairn.Monitor.State.Applying;
using Cairn.Monitor.State.Wire;
using JoinTokenEntry = Cairn.Maps.Wire.JoinTokenEntry;
using KeyUse = Cairn.Maps.Wire.KeyUse;

namespace Cairn.Monitor.State.Keys;

/// <summary>
/// Handles one-time join tokens, in exchange for which the monitors issue a certificate. Redeeming a token is a log
/// entry, so if two hosts present the same token, only one gets a certificate, regardless of which monitors they
/// contact.
/// </summary>
internal static class JoinTokenHandler
{
    private const int MaxUnusedTokens = 1000;

    /// <summary>
    /// The share of a creator that is not an administrator, so that a compromised host cannot use up all tokens.
    /// </summary>
    private const int MaxUnusedTokensPerCreator = 100;

    private const int HashBytes = 32;
    private const int MaxHosts = 16;
    private const int MaxHostLength = 253;
    private const ulong MaxDurationMs = 30L * 86_400_000;

    /// <summary>
    /// Registers a join token by its hash. Unless the token keeps the entity's certificates, redeeming it will revoke
    /// them, so it must pass the checks of a revocation now.
    /// </summary>
    public static ChangeResult Create(Draft draft, AuthCreateToken command, Sender? sender)
    {
        JoinTokenEntry? requested = command.Token;
        if (requested is null || !HasValidHashes(requested))
        {
            return ChangeResult.Invalid($"the join token hash must be {HashBytes} bytes long");
        }

        ChangeResult? refusal = Lineage.CheckLength(draft, sender);
        refusal ??= CheckCanCreate(draft, command, requested);
        if (refusal is not null)
        {
            return refusal;
        }

        ImmutableArray<JoinTokenEntry> tokens = draft.Map.Revocations.JoinTokens;
        if (tokens.Any(existing => existing.TokenHash == requested.TokenHash))
        {
            return ChangeResult.Exists("this join token already exists");
        }

        JoinTokenEntry token = CreateEntry(draft, command, requested);
        List<KeyUse> creatorKeys = Lineage.GetKeys(draft, sender);
        token.CreatorKeys.AddRange(creatorKeys);
        token.Lineage.AddRange(Lineage.GetInherited(draft, creatorKeys));
        StoreTokens(draft, tokens.Add(token));
        return ChangeResult.Ok($"created a join token for {requested.Entity}");
    }

    /// <summary>Returns the refusal from the first check that a requested token fails, or null.</summary>
    private static ChangeResult? CheckCanCreate(Draft draft, AuthCreateToken command, JoinTokenEntry requested)
    {
        bool reportsTheft = requested.HasStolenSinceUnixMs && !draft.IsFromRelease01;
        if (reportsTheft && IsUnprivilegedClient(draft.Map, requested.CreatedBy))
        {
            return ChangeResult.Refused(ErrorCode.PermissionDenied, "--since requires the mon capability 'allow *'");
        }

        ChangeResult? refusal = ValidateLifetimeAndHosts(command.DurationMs, requested);
        refusal ??= KeyRevocationHandler.ValidateEntityName(requested.Entity);
        if (!requested.KeepExisting)
        {
            refusal ??= CertificateHandler.ValidateReplacement(
                draft,
                requested.Entity,
                GetTimeOfTheft(requested),
                command.Confirm
            );
        }

        refusal ??= CheckRoom(draft, requested.CreatedBy);
        return refusal;
    }

    /// <summary>
    /// Uses up a join token, and records the certificate that is issued for it. The result has the generation of that
    /// certificate.
    /// </summary>
    public static ChangeResult Redeem(Draft draft, AuthRedeemToken command, Sender? sender)
    {
        // An orphan is a daemon's token whose parent, the token of its host, no longer exists.
        JoinTokenEntry? token = FindUnexpiredToken(draft, command);
        if (token is null || !IsCreatorAuthorized(draft, token) || IsOrphan(draft.Map, token))
        {
            return ChangeResult.NotFound(
                ErrorCode.TokenInvalid,
                "the join token is unknown, has already been used, has expired, or was revoked; "
                    + "create a new one with 'cairn auth token'"
            );
        }

        // The entity may have entered service since the token was created.
        if (NeedsConfirmation(draft, token))
        {
            return ChangeResult.Refused(
                ErrorCode.InUse,
                $"{token.Entity} is in use by now, and this token would revoke its certificate; create a new token"
            );
        }

        // The limit on an entity's valid certificates is waived if this token revokes them, or if its creator has
        // another token that will. Register still revokes them only if this token does.
        bool leadsToRevocation = !token.KeepExisting || PreparesRevocation(draft, token);
        DerivedCredentials derived = CertificateHandler.FindRevokedByReplacement(
            draft,
            token.Entity,
            GetTimeOfTheft(token)
        );
        ChangeResult? refusal = CertificateHandler.CheckRoom(draft, token.Entity, keepsExisting: !leadsToRevocation);
        refusal ??= CertificateHandler.CheckRecordSize(command.Certificate);
        if (refusal is not null)
        {
            return refusal;
        }

        StoreTokens(draft, draft.Map.Revocations.JoinTokens.Remove(token));
        List<KeyUse> lineage = Lineage.CreateForToken(draft, token, sender);
        uint generation = CertificateHandler.Register(
            draft,
            token.Entity,
            token.KeepExisting,
            command.Certificate,
            lineage
        );
        string alsoRevoked = derived.Revoke();
        ulong keyId = command.Certificate?.KeyId ?? 0;
        return ChangeResult.Ok($"redeemed the join token for {token.Entity}{alsoRevoked}") with
        {
            Generation = generation,
            RedeemedEntity = token.Entity,
            RedeemedKeyId = draft.IsFromRelease01 ? 0 : keyId,
        };
    }

    /// <summary>
    /// Removes expired tokens. They are rejected after their expiry anyway, so no log entry is proposed just for this.
    /// </summary>
    public static void RemoveExpired(Draft draft)
    {
        bool IsDead(JoinTokenEntry token) => token.UntilMs <= draft.ClockMs || IsOrphan(draft.Map, token);

        ImmutableArray<JoinTokenEntry> tokens = draft.Map.Revocations.JoinTokens;
        if (tokens.Any(IsDead))
        {
            StoreTokens(draft, tokens.RemoveAll(IsDead));
        }
    }

    /// <summary>Builds the entry to store from the known fields of the requested one, and sets its expiry.</summary>
    private static JoinTokenEntry CreateEntry(Draft draft, AuthCreateToken command, JoinTokenEntry requested)
    {
        JoinTokenEntry token = new()
        {
            TokenHash = requested.TokenHash,
            Entity = requested.Entity,
            Hosts = { requested.Hosts },
            KeepExisting = requested.KeepExisting,
            CreatedBy = requested.CreatedBy,
            UntilMs = draft.ClockMs + (long)command.DurationMs,
            ParentHash = requested.ParentHash,
            Confirmed = command.Confirm,
            Via = requested.Via,
        };
        if (requested.HasStolenSinceUnixMs && !draft.IsFromRelease01)
        {
            token.StolenSinceUnixMs = requested.StolenSinceUnixMs;
        }

        return token;
    }

    /// <summary>Returns when the keys that a token replaces were stolen, or null if it replaces no stolen keys.</summary>
    private static long? GetTimeOfTheft(JoinTokenEntry token) =>
        token.HasStolenSinceUnixMs && !token.KeepExisting ? token.StolenSinceUnixMs : null;

    private static void StoreTokens(Draft draft, ImmutableArray<JoinTokenEntry> tokens)
    {
        RevocationList revocations = draft.Map.Revocations with { JoinTokens = tokens };
        draft.Map = draft.Map with { Revocations = revocations };
    }

    /// <summary>Returns the refusal if the lifetime or the hosts of a new token are invalid, or null.</summary>
    private static ChangeResult? ValidateLifetimeAndHosts(ulong durationMs, JoinTokenEntry requested)
    {
        if (durationMs is 0 or > MaxDurationMs)
        {
            return ChangeResult.Invalid("join token lifetime must be positive and no more than 30 days");
        }

        if (requested.Hosts.Count > MaxHosts || !requested.Hosts.All(IsValidHost))
        {
            return ChangeResult.Invalid(
                $"a certificate can list at most {MaxHosts} hosts, and each must be a DNS name or an IP address"
            );
        }

        return null;
    }

    private static JoinTokenEntry? FindUnexpiredToken(Draft draft, AuthRedeemToken command) =>
        draft.Map.Revocations.JoinTokens.FirstOrDefault(token =>
            token.TokenHash == command.TokenHash
            && token.Entity == command.Entity
            && token.Hosts.Equals(command.Hosts)
            && token.UntilMs > draft.ClockMs
        );

    /// <summary>
    /// Whether the token's creator also has a token that revokes the entity's certificates, as <c>auth issue</c> does.
    /// </summary>
    private static bool PreparesRevocation(Draft draft, JoinTokenEntry token)
    {
        if (draft.FeatureLevel < FeatureLevel.Release02)
        {
            return false;
        }

        return draft.Map.Revocations.JoinTokens.Any(other =>
            !other.KeepExisting
            && other.Entity == token.Entity
            && other.CreatedBy == token.CreatedBy
            && other.UntilMs > draft.ClockMs
        );
    }

    /// <summary>Whether the token would revoke certificates in use, which its creator has not confirmed.</summary>
    private static bool NeedsConfirmation(Draft draft, JoinTokenEntry token)
    {
        if (token.KeepExisting)
        {
            return false;
        }

        ChangeResult? refusal = KeyRevocationHandler.ValidateRevocation(draft, token.Entity, token.Confirmed);
        return refusal?.Code == ErrorCode.ConfirmationRequired;
    }

    /// <summary>Whether the token is for a daemon of a host whose own token no longer exists.</summary>
    private static bool IsOrphan(OsdMap map, JoinTokenEntry token) =>
        !token.ParentHash.IsEmpty && !map.Revocations.JoinTokens.Any(parent => parent.TokenHash == token.ParentHash);

    /// <summary>Whether the creator of the token would still be allowed to create it.</summary>
    private static bool IsCreatorAuthorized(Draft draft, JoinTokenEntry token)
    {
        // Only clients have capabilities that can be taken away.
        if (!token.CreatedBy.StartsWith("client.", StringComparison.Ordinal))
        {
            return true;
        }

        return IsGatewayAuthorized(draft, token) && CanCreatorIssueIdentity(draft, token);
    }

    /// <summary>Whether the gateway through which a token was created, if any, could still create it.</summary>
    private static bool IsGatewayAuthorized(Draft draft, JoinTokenEntry token)
    {
        if (token.Via.Length == 0)
        {
            return true;
        }

        string? denial = MonCaps.GetActAsDenial(draft.Map, gateway: token.Via, user: token.CreatedBy);
        if (!draft.IsFromRelease01)
        {
            denial ??= MonCaps.GetGrantAsDenial(draft.Map, gateway: token.Via, user: token.CreatedBy);
        }

        return denial is null;
    }

    /// <summary>
    /// Whether the creator's capabilities cover the identity that the token grants. An administrator can issue any
    /// identity, an issuer of volume hosts those that its role names, and an OSD host that of an OSD that was never up.
    /// </summary>
    private static bool CanCreatorIssueIdentity(Draft draft, JoinTokenEntry token)
    {
        OsdMap map = draft.Map;
        MonCaps creator = MonCaps.Parse(ClientCaps.Get(map, token.CreatedBy).Mon);
        if (creator.Allows(Access.All) || creator.CanIssueVolumeHost(token.Entity, ClientCaps.Get(map, token.Entity)))
        {
            return true;
        }

        return creator.Has(Role.OsdHost) && IsForOwnNewOsd(draft, token);
    }

    private static bool IsForOwnNewOsd(Draft draft, JoinTokenEntry token)
    {
        OsdId? osd = KeyRevocationHandler.ParseOsdEntity(token.Entity);
        if (osd is null || !KeyRevocationHandler.HasNeverBeenUp(draft.Map, osd.Value))
        {
            return false;
        }

        // The token may have been committed just after its OSD was removed, and the ID may since belong to another host.
        return draft.IsFromRelease01 || draft.GetOsdRecord(osd.Value).CreatedBy == token.CreatedBy;
    }

    private static ChangeResult? CheckRoom(Draft draft, string creator)
    {
        ImmutableArray<JoinTokenEntry> tokens = draft.Map.Revocations.JoinTokens;
        if (tokens.Length >= MaxUnusedTokens)
        {
            return CreateLimitError(MaxUnusedTokens);
        }

        int creatorTokenCount = tokens.Count(token => token.CreatedBy == creator);
        if (IsUnprivilegedClient(draft.Map, creator) && creatorTokenCount >= MaxUnusedTokensPerCreator)
        {
            return CreateLimitError(MaxUnusedTokensPerCreator);
        }

        return null;
    }

    private static bool IsUnprivilegedClient(OsdMap map, string entity)
    {
        if (!entity.StartsWith("client.", StringComparison.Ordinal))
        {
            return false;
        }

        MonCaps caps = MonCaps.Parse(ClientCaps.Get(map, entity).Mon);
        return !caps.Allows(Access.All);
    }

    private static ChangeResult CreateLimitError(int limit) =>
        ChangeResult.Refused(
            ErrorCode.LimitExceeded,
            $"cannot create another join token: the limit of {limit} unused tokens has been reached; "
                + "wait for existing tokens to be used or to expire"
        );

    private static bool HasValidHashes(JoinTokenEntry token) =>
        token.TokenHash.Length == HashBytes && token.ParentHash.Length is 0 or HashBytes;

    private static bool IsValidHost(string host) =>
        host.Length is > 0 and <= MaxHostLength
        && host.All(static c => char.IsAsciiLetterOrDigit(c) || c is '-' or '.' or ':' or '_' or '*');
}
