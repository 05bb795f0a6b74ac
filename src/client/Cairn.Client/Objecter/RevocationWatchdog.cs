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
    private long? _sinceMs;

    /// <summary>
    /// Closes the connections that use an earlier certificate. Their operations are resent, as after any lost
    /// connection.
    /// </summary>
    public void CloseOutdatedConnections(IEnumerable<OsdSession> sessions)
    {
        Credential current = getCredential();
        bool hasChanged = current != _credential;
        _credential = current;
        foreach (OsdSession session in sessions.Where(s => hasChanged || s.HasOldCertificate).ToList())
        {
            session.HasOldCertificate = session.Connection is null;
            session.Connection?.Close();
        }
    }

    /// <summary>Removes such operations from the table. The caller fails them after releasing its lock.</summary>
    public List<PendingOp> AbandonExpiredOps(OsdMap? map, InFlightOpTable ops, long nowMs)
    {
        _sinceMs = _credential.GetRevocationReason(map) is null ? null : _sinceMs ?? nowMs;
        List<PendingOp> expired = _sinceMs is { } since
            ? [.. ops.All.Where(o => !o.IsVolumeOp && nowMs - Math.Max(since, o.SubmittedMs) >= GracePeriodMs)]
            : [];
        expired.ForEach(ops.Abandon);
        return expired;
    }

    public Exception CreateError(PendingOp op) =>
        new CairnException(
            op.MayBeApplied ? OpStatus.OutcomeUnknown : OpStatus.PermissionDenied,
            $"the certificate for {_credential.Name} has been revoked"
        )
        {
            ErrorCode = op.MayBeApplied ? ErrorCode.OutcomeUnknown : ErrorCode.CertificateRejected,
        };
}
