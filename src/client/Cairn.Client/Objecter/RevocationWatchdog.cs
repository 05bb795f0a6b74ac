using Cairn.Maps;
using Cairn.Objects.Operations;
using Cairn.Security;

namespace Cairn.Client.Objecter;

/// <summary>
/// Fails the operations of a client whose certificate was revoked. The monitors send it no more maps, so an operation
/// that is waiting for one might wait forever. Operations on volumes do keep waiting, because a guest cannot handle the
/// error, and continue with the next certificate.
/// </summary>
internal sealed class RevocationWatchdog(Func<Credential> getCredential)
{
    /// <summary>
    /// The time allowed for an OSD to reject an operation. A rejection is preferable, because it proves that nothing
    /// was applied.
    /// </summary>
    private const long GracePeriodMs = 2000;

    private Credential _credential = getCredential();

    /// <summary>When the revocation was first noticed, or null if the certificate is not revoked.</summary>
    private long? _revokedSinceMs;

    /// <summary>
    /// Closes the connections that use an earlier certificate. Their operations are resent, as after any lost
    /// connection.
    /// </summary>
    public void CloseOutdatedConnections(IEnumerable<OsdSession> sessions)
    {
        Credential current = getCredential();
        bool hasChanged = current != _credential;
        _credential = current;

        List<OsdSession> outdated = [.. sessions.Where(s => hasChanged || s.HasOldCertificate)];
        foreach (OsdSession session in outdated)
        {
            // A connection that is still being established may use the old certificate, so a later call closes it.
            session.HasOldCertificate = session.Connection is null;
            session.Connection?.Close();
        }
    }

    /// <summary>
    /// If the certificate is revoked, removes the operations whose grace period has ended from the table. The caller
    /// fails them after releasing its lock.
    /// </summary>
    public List<PendingOp> AbandonExpiredOps(OsdMap? map, InFlightOpTable ops, long nowMs)
    {
        bool isRevoked = _credential.GetRevocationReason(map) is not null;
        if (!isRevoked)
        {
            _revokedSinceMs = null;
            return [];
        }

        _revokedSinceMs ??= nowMs;
        List<PendingOp> expired = [];
        foreach (PendingOp op in ops.All)
        {
            if (HasExpired(op, _revokedSinceMs.Value, nowMs))
            {
                expired.Add(op);
            }
        }

        foreach (PendingOp op in expired)
        {
            ops.Abandon(op);
        }

        return expired;
    }

    /// <summary>
    /// Returns whether an operation's grace period has ended, which lets an OSD reject it first. Operations on volumes
    /// never expire, because a guest cannot handle the error.
    /// </summary>
    private static bool HasExpired(PendingOp op, long revokedSinceMs, long nowMs)
    {
        long graceStartMs = Math.Max(revokedSinceMs, op.SubmittedMs);
        return !op.IsVolumeOp && nowMs - graceStartMs >= GracePeriodMs;
    }

    public Exception CreateError(PendingOp op)
    {
        string message = $"the certificate for {_credential.Name} has been revoked";
        if (op.MayBeApplied)
        {
            return new CairnException(OpStatus.OutcomeUnknown, message) { ErrorCode = ErrorCode.OutcomeUnknown };
        }

        return new CairnException(OpStatus.PermissionDenied, message) { ErrorCode = ErrorCode.CertificateRejected };
    }
}
