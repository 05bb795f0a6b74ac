using Cairn.Maps;
using Cairn.Objects.Operations;
using Cairn.Security;

namespace Cairn.Client.Objecter;

/// <summary>
/// Fails the operations of a client whose certificate was revoked. The monitors send it no more maps, so an operation that is waiting for
/// one would wait forever.
/// </summary>
internal sealed class RevocationWatchdog(Credential credential)
{
    /// <summary>
    /// The time allowed for an OSD to reject an operation. A rejection is preferable, because it proves that nothing was applied.
    /// </summary>
    private const long GracePeriodMs = 2000;

    private long? _sinceMs;

    /// <summary>Removes such operations from the table. The caller fails them after releasing its lock.</summary>
    public List<PendingOp> AbandonExpiredOps(OsdMap? map, InFlightOpTable ops, long nowMs)
    {
        _sinceMs = credential.GetRevocationReason(map) is null ? null : _sinceMs ?? nowMs;
        List<PendingOp> expired = _sinceMs is { } since
            ? [.. ops.All.Where(o => nowMs - Math.Max(since, o.SubmittedMs) >= GracePeriodMs)]
            : [];
        expired.ForEach(ops.Abandon);
        return expired;
    }

    public Exception CreateError(PendingOp op) => new CairnException(
        op.MayBeApplied ? OpStatus.OutcomeUnknown : OpStatus.PermissionDenied, $"the certificate for {credential.Name} has been revoked")
    {
        ErrorCode = op.MayBeApplied ? ErrorCode.OutcomeUnknown : ErrorCode.CertificateRejected,
    };
}
