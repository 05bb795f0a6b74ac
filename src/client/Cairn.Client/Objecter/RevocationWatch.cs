using Cairn.Maps;
using Cairn.Objects.Operations;
using Cairn.Security;

namespace Cairn.Client.Objecter;

/// <summary>
/// Gives up the operations of a client whose certificate was revoked. The monitors send it no more maps, so an operation that waits for one
/// would wait for ever.
/// </summary>
internal sealed class RevocationWatch(Credential own)
{
    /// <summary>An OSD gets this long to refuse an operation. That is better, because its answer proves that nothing was applied.</summary>
    private const long PatienceMs = 2000;

    private long? _sinceMs;

    /// <summary>Removes such operations from the ledger. The caller fails them after it has released its lock.</summary>
    public List<PendingOp> GiveUp(OsdMap? map, OpLedger ops, long nowMs)
    {
        _sinceMs = own.RevocationIn(map) is null ? null : _sinceMs ?? nowMs;
        List<PendingOp> hopeless = _sinceMs is { } since
            ? [.. ops.All.Where(o => nowMs - Math.Max(since, o.SubmittedMs) >= PatienceMs)]
            : [];
        hopeless.ForEach(ops.GiveUp);
        return hopeless;
    }

    public Exception ErrorOf(PendingOp op) => new CairnException(
        op.MayBeApplied ? OpStatus.OutcomeUnknown : OpStatus.PermissionDenied, $"the certificate of {own.Name} was taken back")
    {
        ErrorCode = op.MayBeApplied ? ErrorCode.OutcomeUnknown : ErrorCode.CertificateRejected,
    };
}
