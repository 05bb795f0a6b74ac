using Cairn.Maps.Commands;
using KeyUse = Cairn.Maps.Wire.KeyUse;

namespace Cairn.Monitor.State.Keys;

/// <summary>The keys that a command revokes, and that are therefore assumed to have been stolen.</summary>
/// <param name="KeyId">One key of the entity, or null for all of them.</param>
/// <param name="SinceUnixMs">The earliest time at which the thief may have had them, or null if it is unknown.</param>
internal sealed record StolenKeys(string Entity, ulong? KeyId, long? SinceUnixMs)
{
    /// <summary>Whether a certificate is one of these keys.</summary>
    public bool Includes(CertificateRecord certificate) =>
        certificate.Entity == Entity && (KeyId is null || certificate.KeyId == KeyId);

    /// <summary>Whether the thief may have started an operation.</summary>
    public bool MayHaveStarted(OperationRecord operation)
    {
        // If all keys are revoked, the time is ignored. A thief could otherwise hide an operation by removing its owner.
        bool wasStartedBeforeTheft = KeyId is not null && operation.StartedUnixMs < SinceUnixMs;
        return operation.Owner == Entity && !wasStartedBeforeTheft;
    }

    /// <summary>Whether the thief may be responsible for an entry in a lineage.</summary>
    public bool MayHaveCaused(KeyUse use)
    {
        if (use.UnixMs < SinceUnixMs)
        {
            return false;
        }

        // The monitors do not know who is behind a gateway, and an administrator's key can log in there as any user.
        if (use.IsGatewayUser && SinceUnixMs is not null)
        {
            return true;
        }

        // A monitor forwards commands and redeems tokens for all clients, so only the time of a theft makes those suspect.
        if (Entity.StartsWith("mon.", StringComparison.Ordinal) && SinceUnixMs is null)
        {
            return false;
        }

        bool mayBeSameKey = KeyId is null || use.KeyId == 0 || use.KeyId == KeyId;
        return use.Entity == Entity && mayBeSameKey;
    }
}
