using System.Security.Cryptography;
using Cairn.Admin.Auth;
using Cairn.Admin.Connection;
using Cairn.Common;
using Cairn.Maps;
using Cairn.Maps.Auth;
using Cairn.Maps.Commands;
using Google.Protobuf;

namespace Cairn.Admin.Encryption;

/// <summary>Locks out the thief of a service's key. It can be repeated, and must be if it is interrupted.</summary>
internal static class ServiceLockout
{
    /// <summary>
    /// Revokes the service's certificates, replaces its key, and suspends the records that grant access.
    /// </summary>
    /// <param name="consequence">What the lockout stops, for the refusal if it is not confirmed.</param>
    public static async Task<CommandOutcome> RunAsync(
        MonitorConnection monitors,
        ServiceKeyOwner owner,
        bool confirm,
        string consequence,
        CancellationToken token
    )
    {
        if (!confirm)
        {
            throw new AdminException(
                ErrorCode.ConfirmationRequired,
                $"this would lock out {owner.Client}, and {consequence}; pass --yes-i-really-mean-it to confirm"
            );
        }

        // The revocation comes first, because the thief must neither fetch the new key nor write the new ID.
        AuthAdmin auth = new(monitors);
        CommandOutcome revoked = await auth.RevokeAsync(
            EntityName.Parse(owner.Client),
            confirm: true,
            cancellationToken: token
        );
        await WaitForOsdsAsync(monitors, revoked, token);

        ServiceLockOut lockOut = new()
        {
            Owner = owner.Name,
            Key = ByteString.CopyFrom(RandomNumberGenerator.GetBytes(ServiceKeyOwner.KeyBytes)),
            LockoutId = CreateLockoutId(),
        };
        CommandOutcome replaced = await monitors.ApplyAsync(new Command { ServiceLockOut = lockOut }, token);
        return replaced with { Message = $"{revoked.Message}, and {replaced.Message}" };
    }

    private static async Task WaitForOsdsAsync(
        MonitorConnection monitors,
        CommandOutcome revoked,
        CancellationToken token
    )
    {
        using OsdAdminClients osds = new(monitors);
        EpochWaiter waiter = new(monitors, osds);
        IReadOnlyList<OsdId> unconfirmed = await waiter.WaitAsync(new Epoch(revoked.Epoch), token);
        if (unconfirmed.Count > 0)
        {
            throw new AdminException(
                ErrorCode.OutcomeUnknown,
                $"{revoked.Message}, but {string.Join(", ", unconfirmed)} did not acknowledge that, so the lockout is "
                    + "incomplete; run this command again, or first mark those OSDs down"
            );
        }
    }

    /// <summary>
    /// Returns an unpredictable ID. Its lowest bit is set, because 0 means that there was no lockout.
    /// </summary>
    private static ulong CreateLockoutId()
    {
        byte[] random = RandomNumberGenerator.GetBytes(sizeof(ulong));
        return BitConverter.ToUInt64(random) | 1;
    }
}
