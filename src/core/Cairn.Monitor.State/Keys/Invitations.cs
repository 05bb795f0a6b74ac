using Cairn.Maps;
using Cairn.Maps.Auth;
using Cairn.Maps.Commands;
using Cairn.Monitor.State.Applying;
using Invitation = Cairn.Maps.Wire.Invitation;

namespace Cairn.Monitor.State.Keys;

/// <summary>
/// One-time tokens, for which the monitors issue a certificate. Using a token is an entry of the log, so of two hosts that come with the
/// same token only one gets a certificate, whichever monitors they ask.
/// </summary>
internal static class Invitations
{
    private const int OpenMax = 1000;
    private const int HashBytes = 32;
    private const int HostsMax = 16;
    private const int HostCharsMax = 253;
    private const ulong DurationMaxMs = 30L * 86_400_000;

    public static ChangeResult Invite(Draft draft, AuthInvite command)
    {
        if (command.Invitation is not { TokenHash.Length: HashBytes } wanted)
        {
            return ChangeResult.Invalid($"an invitation needs the hash of its token, of {HashBytes} bytes");
        }

        if (command.DurationMs is 0 or > DurationMaxMs)
        {
            return ChangeResult.Invalid("a token holds for some time, and for at most 30 days");
        }

        if (wanted.Hosts.Count > HostsMax || !wanted.Hosts.All(IsHost))
        {
            return ChangeResult.Invalid($"a certificate carries at most {HostsMax} hosts, each a DNS name or an IP address");
        }

        ChangeResult? objection = Revocations.ObjectionToName(wanted.Entity) ?? Revocations.ObjectionToPrograms(draft)
            ?? (wanted.KeepsOld ? null : Revocations.ObjectionToVoiding(draft, wanted.Entity, command.Confirm));
        if (objection is not null)
        {
            return objection;
        }

        if (draft.Map.Keys.Invitations.Length >= OpenMax)
        {
            return ChangeResult.Refused(
                ErrorCode.LimitExceeded, $"{OpenMax} tokens have not been used yet: wait until some are, or have ended");
        }

        if (draft.Map.Keys.Invitations.Any(i => i.TokenHash == wanted.TokenHash))
        {
            return ChangeResult.Exists("this token is known already");
        }

        Invitation invitation = new()
        {
            TokenHash = wanted.TokenHash,
            Entity = wanted.Entity,
            Hosts = { wanted.Hosts },
            KeepsOld = wanted.KeepsOld,
            InvitedBy = wanted.InvitedBy,
            UntilMs = draft.ClockMs + (long)command.DurationMs,
        };
        draft.Map = draft.Map with { Keys = draft.Map.Keys with { Invitations = draft.Map.Keys.Invitations.Add(invitation) } };
        return ChangeResult.Ok($"there is a token for {wanted.Entity}");
    }

    public static ChangeResult Redeem(Draft draft, AuthRedeem command)
    {
        Invitation? found = draft.Map.Keys.Invitations.FirstOrDefault(i =>
            i.TokenHash == command.TokenHash && i.Entity == command.Entity && i.Hosts.Equals(command.Hosts) && i.UntilMs > draft.ClockMs);
        if (found is null || !IsStillAllowed(draft.Map, found))
        {
            return ChangeResult.NotFound(
                ErrorCode.TokenInvalid, "the token was used already, has ended, or was taken back: 'cairn auth token' makes another");
        }

        draft.Map = draft.Map with { Keys = draft.Map.Keys with { Invitations = draft.Map.Keys.Invitations.Remove(found) } };
        return ChangeResult.Ok($"{found.Entity} gets a certificate") with
        {
            Generation = found.KeepsOld ? draft.Map.GenerationFor(found.Entity) : Revocations.Void(draft, found.Entity),
            Redeemed = found.Entity,
        };
    }

    /// <summary>Removes expired tokens. They are invalid from their expiry on anyway, so no log entry is made just for this.</summary>
    public static void Expire(Draft draft)
    {
        if (draft.Map.Keys.Invitations.Any(i => i.UntilMs <= draft.ClockMs))
        {
            draft.Map = draft.Map with
            {
                Keys = draft.Map.Keys with { Invitations = draft.Map.Keys.Invitations.RemoveAll(i => i.UntilMs <= draft.ClockMs) },
            };
        }
    }

    /// <summary>Whether the client that made the token could make it now. A host's token for its new OSD ends when that is up.</summary>
    private static bool IsStillAllowed(OsdMap map, Invitation invitation)
    {
        if (!invitation.InvitedBy.StartsWith("client.", StringComparison.Ordinal))
        {
            return true;
        }

        MonCaps caps = MonCaps.Parse(ClientCaps.Of(map, invitation.InvitedBy).Mon);
        return caps.Allows(Access.All)
            || (caps.MayAddOsds && Revocations.OsdOf(invitation.Entity) is { } id && map.Osd(id) is { } osd && osd.UpFrom < osd.CreatedIn);
    }

    private static bool IsHost(string host) => host.Length is > 0 and <= HostCharsMax
        && host.All(static c => char.IsAsciiLetterOrDigit(c) || c is '-' or '.' or ':' or '_' or '*');
}
