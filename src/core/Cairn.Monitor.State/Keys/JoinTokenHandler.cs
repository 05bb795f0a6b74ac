using Cairn.Maps;
using Cairn.Maps.Auth;
using Cairn.Maps.Commands;
using Cairn.Monitor.State.Applying;
using JoinTokenEntry = Cairn.Maps.Wire.JoinTokenEntry;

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

    public static ChangeResult Create(Draft draft, AuthCreateToken command)
    {
        if (command.Token is not { TokenHash.Length: HashBytes, ParentHash.Length: 0 or HashBytes } requested)
        {
            return ChangeResult.Invalid($"the join token hash must be {HashBytes} bytes long");
        }

        if (command.DurationMs is 0 or > MaxDurationMs)
        {
            return ChangeResult.Invalid("join token lifetime must be positive and no more than 30 days");
        }

        if (requested.Hosts.Count > MaxHosts || !requested.Hosts.All(IsValidHost))
        {
            return ChangeResult.Invalid(
                $"a certificate can list at most {MaxHosts} hosts, and each must be a DNS name or an IP address"
            );
        }

        ChangeResult? refusal = KeyRevocationHandler.ValidateEntityName(requested.Entity)
            ?? (
                requested.KeepExisting
                    ? null
                    : KeyRevocationHandler.ValidateRevocation(draft, requested.Entity, command.Confirm)
            )
            ?? CheckRoom(draft, requested.CreatedBy);
        if (refusal is not null)
        {
            return refusal;
        }

        if (draft.Map.Revocations.JoinTokens.Any(i => i.TokenHash == requested.TokenHash))
        {
            return ChangeResult.Exists("this join token already exists");
        }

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

        draft.Map = draft.Map with
        {
            Revocations = draft.Map.Revocations with { JoinTokens = draft.Map.Revocations.JoinTokens.Add(token) },
        };
        return ChangeResult.Ok($"created a join token for {requested.Entity}");
    }

    public static ChangeResult Redeem(Draft draft, AuthRedeemToken command)
    {
        JoinTokenEntry? found = draft.Map.Revocations.JoinTokens.FirstOrDefault(i =>
            i.TokenHash == command.TokenHash
            && i.Entity == command.Entity
            && i.Hosts.Equals(command.Hosts)
            && i.UntilMs > draft.ClockMs
        );
        if (found is null || !IsCreatorAuthorized(draft.Map, found) || IsOrphan(draft.Map, found))
        {
            return ChangeResult.NotFound(
                ErrorCode.TokenInvalid,
                "the join token is unknown, has already been used, has expired, or was revoked; create a new one with 'cairn auth token'"
            );
        }

        // The entity may have entered service since the token was created.
        if (
            !found.KeepExisting
            && KeyRevocationHandler.ValidateRevocation(draft, found.Entity, found.Confirmed)
                is { Code: ErrorCode.ConfirmationRequired }
        )
        {
            return ChangeResult.Refused(
                ErrorCode.InUse,
                $"{found.Entity} is in use by now, and this token would revoke its certificate; create a new token"
            );
        }

        if (CertificateHandler.CheckRoom(draft, found.Entity, found.KeepExisting) is { } refusal)
        {
            return refusal;
        }

        draft.Map = draft.Map with
        {
            Revocations = draft.Map.Revocations with { JoinTokens = draft.Map.Revocations.JoinTokens.Remove(found) },
        };
        return ChangeResult.Ok($"redeemed the join token for {found.Entity}") with
        {
            Generation = CertificateHandler.Register(draft, found.Entity, found.KeepExisting, command.Certificate),
            RedeemedEntity = found.Entity,
        };
    }

    /// <summary>
    /// Removes expired tokens. They are rejected after their expiry anyway, so no log entry is proposed just for this.
    /// </summary>
    public static void RemoveExpired(Draft draft)
    {
        RevocationList list = draft.Map.Revocations;
        bool IsDead(JoinTokenEntry token) => token.UntilMs <= draft.ClockMs || IsOrphan(draft.Map, token);
        if (list.JoinTokens.Any(IsDead))
        {
            draft.Map = draft.Map with { Revocations = list with { JoinTokens = list.JoinTokens.RemoveAll(IsDead) } };
        }
    }

    private static bool IsOrphan(OsdMap map, JoinTokenEntry token) =>
        !token.ParentHash.IsEmpty && !map.Revocations.JoinTokens.Any(parent => parent.TokenHash == token.ParentHash);

    /// <summary>
    /// Whether the client that created the token would still be allowed to create it. A host's token for a new OSD
    /// becomes invalid once that OSD has been up.
    /// </summary>
    private static bool IsCreatorAuthorized(OsdMap map, JoinTokenEntry token)
    {
        if (!token.CreatedBy.StartsWith("client.", StringComparison.Ordinal))
        {
            return true;
        }

        if (token.Via.Length > 0 && MonCaps.GetActAsDenial(map, token.Via, token.CreatedBy) is not null)
        {
            return false;
        }

        MonCaps caps = MonCaps.Parse(ClientCaps.Get(map, token.CreatedBy).Mon);
        return caps.Allows(Access.All)
            || caps.CanIssueVolumeHost(token.Entity, ClientCaps.Get(map, token.Entity))
            || (
                caps.Has(Role.OsdHost)
                && KeyRevocationHandler.ParseOsdEntity(token.Entity) is { } id
                && map.GetOsd(id) is { } osd
                && osd.UpFrom < osd.CreatedIn
            );
    }

    private static ChangeResult? CheckRoom(Draft draft, string creator)
    {
        bool hasShare =
            creator.StartsWith("client.", StringComparison.Ordinal)
            && !MonCaps.Parse(ClientCaps.Get(draft.Map, creator).Mon).Allows(Access.All);
        var tokens = draft.Map.Revocations.JoinTokens;
        int? reached =
            tokens.Length >= MaxUnusedTokens ? MaxUnusedTokens
            : hasShare && tokens.Count(t => t.CreatedBy == creator) >= MaxUnusedTokensPerCreator
                ? MaxUnusedTokensPerCreator
            : null;
        return reached is null
            ? null
            : ChangeResult.Refused(
                ErrorCode.LimitExceeded,
                $"cannot create another join token: the limit of {reached} unused tokens has been reached; "
                    + "wait for existing tokens to be used or to expire"
            );
    }

    private static bool IsValidHost(string host) =>
        host.Length is > 0 and <= MaxHostLength
        && host.All(static c => char.IsAsciiLetterOrDigit(c) || c is '-' or '.' or ':' or '_' or '*');
}
