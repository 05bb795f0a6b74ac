using Cairn.Common;
using Cairn.Maps.Commands;
using Cairn.Monitor.State.Secrets;
using static Cairn.Monitor.State.Records.CommandFormatter;
using Action = Cairn.Maps.Commands.Command.ActionOneofCase;
using JoinTokenEntry = Cairn.Maps.Wire.JoinTokenEntry;

namespace Cairn.Monitor.State.Records;

/// <summary>Formats the commands for capabilities, certificates, join tokens, secrets and encryption.</summary>
internal static class AuthCommandFormatter
{
    /// <returns>The formatted command, or null if it is not one of these commands.</returns>
    public static string? Format(Command command) =>
        command.ActionCase switch
        {
            Action.AuthAdd => $"auth add {command.AuthAdd.Entity}{FormatCaps(command.AuthAdd.Caps)}",
            Action.AuthCaps => FormatSetCaps(command.AuthCaps),
            Action.AuthRemove => FormatRemove(command.AuthRemove),
            Action.HostGrant => FormatHostGrant(command.HostGrant),
            Action.HostRevoke => FormatHostRevoke(command.HostRevoke),

            Action.AuthIssue => FormatIssue(command.AuthIssue),
            Action.AuthRenew => $"auth renew (as {command.AuthRenew.Certificate?.Entity})",
            Action.AuthRevoke => FormatRevoke(command.AuthRevoke),
            Action.AuthRevokeOne => FormatRevokeOne(command.AuthRevokeOne),
            Action.AuthRevokeOthers => $"auth revoke-others{FormatConfirmFlag(command.AuthRevokeOthers.Confirm)}",
            Action.AuthCreateToken => FormatCreateToken(command.AuthCreateToken),
            Action.AuthRedeemToken => $"auth join (as {command.AuthRedeemToken.Entity})",
            Action.AuthSetTrustedCas => FormatRotation(command.AuthSetTrustedCas),

            Action.SecretPut => $"secret put {command.SecretPut.Name}",
            Action.SecretRemove => $"secret rm {command.SecretRemove.Name}",
            Action.ServiceKeyCreate =>
                $"secret put {SecretStore.ServiceKeyName} (for {command.ServiceKeyCreate.Owner})",
            Action.ServiceKeyClearLoss => $"secret check (for {command.ServiceKeyClearLoss.Owner})",
            Action.ServiceApprove => FormatApproval(command.ServiceApprove),
            Action.ServiceLockOut => $"revoke (for {command.ServiceLockOut.Owner})",
            Action.EncryptionSet => FormatEncryption(command.EncryptionSet),
            _ => null,
        };

    private static string FormatApproval(ServiceApprove approve) =>
        $"approve {approve.Targets.Count} target(s) and {approve.Policies.Count} policies, "
        + $"withdraw {approve.Withdrawn.Count} (for {approve.Owner})";

    private static string FormatSetCaps(AuthCaps set) =>
        $"auth caps {set.Entity}{FormatCaps(set.Caps)}{FormatConfirmFlag(set.Confirm)}";

    private static string FormatHostGrant(HostGrant grant)
    {
        if (!grant.Add && grant.Disks is not null && grant.Pools.Count == 0)
        {
            return $"host allow-disks {string.Join(' ', grant.Hosts)} {grant.Disks.Count}";
        }

        if (!grant.Add)
        {
            return $"host grant {string.Join(' ', grant.Hosts.Concat(grant.Pools))}";
        }

        // The pools come first, because a long list of hosts is truncated.
        string pools = string.Concat(grant.Pools.Select(static pool => $"--pool {pool} "));
        string disks = grant.Disks is null ? "" : $"--disks {grant.Disks.Count} ";
        return $"host add {pools}{disks}{string.Join(' ', grant.Hosts)}";
    }

    private static string FormatRemove(AuthRemove remove)
    {
        string since = remove.HasStolenSinceUnixMs ? FormatSince(remove.StolenSinceUnixMs) : "";
        return $"auth rm {remove.Entity}{since}{FormatConfirmFlag(remove.Confirm)}";
    }

    private static string FormatHostRevoke(HostRevoke revoke)
    {
        string since = revoke.HasStolenSinceUnixMs ? FormatSince(revoke.StolenSinceUnixMs) : "";
        return $"host revoke {revoke.Host}{since}{FormatConfirmFlag(revoke.Confirm)}";
    }

    private static string FormatIssue(AuthIssue issue)
    {
        string since = issue.HasStolenSinceUnixMs ? FormatSince(issue.StolenSinceUnixMs) : "";
        string flags = FormatKeepOldFlag(issue.KeepExisting) + since + FormatConfirmFlag(issue.Confirm);
        return $"auth issue {issue.Certificate?.Entity}{flags}";
    }

    private static string FormatRevoke(AuthRevoke revoke)
    {
        string since = revoke.HasStolenSinceUnixMs ? FormatSince(revoke.StolenSinceUnixMs) : "";
        return $"auth revoke {revoke.Entity}{since}{FormatConfirmFlag(revoke.Confirm)}";
    }

    private static string FormatRevokeOne(AuthRevokeOne revoke)
    {
        string target = revoke.HasTokenId ? $"--token {revoke.TokenId:x16}" : $"--certificate {revoke.KeyId:x16}";
        string since = revoke.HasStolenSinceUnixMs ? FormatSince(revoke.StolenSinceUnixMs) : "";
        return $"auth revoke {revoke.Entity} {target}{since}{FormatConfirmFlag(revoke.Confirm)}";
    }

    /// <summary>Formats the time of a theft. It comes from a client, so it may be outside the range of dates.</summary>
    private static string FormatSince(long unixMs)
    {
        long clamped = Math.Clamp(unixMs, 0, DateTimeOffset.MaxValue.ToUnixTimeMilliseconds());
        return $" --since {Timestamp.FormatUtc(clamped)}";
    }

    private static string FormatCreateToken(AuthCreateToken create)
    {
        JoinTokenEntry? token = create.Token;
        string since = token is { HasStolenSinceUnixMs: true } ? FormatSince(token.StolenSinceUnixMs) : "";
        string flags = FormatKeepOldFlag(token is { KeepExisting: true }) + since + FormatConfirmFlag(create.Confirm);
        if (create.IsIssue && token is not null)
        {
            return $"auth issue {token.Entity}{flags}";
        }

        return $"auth token {token?.Entity}{FormatDuration(create.DurationMs)}{flags}";
    }

    private static string FormatRotation(AuthSetTrustedCas step)
    {
        string abort = step.Abort ? " --abort" : "";
        return $"auth rotate-ca{abort}{FormatConfirmFlag(step.Confirm)}";
    }

    private static string FormatEncryption(EncryptionSet set)
    {
        if (set.HasMode)
        {
            return $"encryption set-mode {EncryptionHandler.FormatMode(set.Mode)}";
        }

        if (set.HasEncryptNewOsds)
        {
            return set.EncryptNewOsds ? "encryption set-default on" : "encryption set-default off";
        }

        if (set.HasRecoveryKey)
        {
            string replace = set.ReplacedKey.IsEmpty ? "" : " --replace";
            return $"encryption recovery-key create{replace}";
        }

        return set.HasConfirmedRecoveryKey ? "encryption recovery-key confirm" : "encryption rotate";
    }

    private static string FormatCaps(Capabilities? caps) => $" mon '{caps?.Mon}' osd '{caps?.Osd}'";

    private static string FormatKeepOldFlag(bool keepsExisting) => keepsExisting ? " --keep-old" : "";
}
