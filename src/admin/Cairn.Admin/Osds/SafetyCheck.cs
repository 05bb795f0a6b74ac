using Cairn.Messaging.Wire;

namespace Cairn.Admin.Osds;

/// <summary>
/// The monitors' verdict on stopping or destroying daemons. It reserves nothing, so it may change at any time.
/// </summary>
/// <param name="Code">The error code, such as UNSAFE_TO_STOP, or null if it is safe.</param>
/// <param name="Daemons">The daemons that were checked.</param>
/// <param name="Detail">One line for each affected PG or monitor, up to 1000.</param>
public sealed record SafetyCheck(
    bool Safe,
    string? Code,
    string Reason,
    IReadOnlyList<string> Daemons,
    IReadOnlyList<string> Detail
)
{
    internal static async Task<SafetyCheck> RunAsync(
        MonitorConnection monitors,
        SafetyRequest request,
        CancellationToken cancellationToken
    )
    {
        SafetyReply reply = await monitors.CallAsync((m, call) => m.AskSafetyAsync(request, call), cancellationToken);
        string? code = null;
        if (!reply.Safe)
        {
            ErrorCode error = ErrorCodes.FromNumber(reply.ErrorNumber) ?? ErrorCode.Refused;
            code = error.GetName();
        }

        return new SafetyCheck(reply.Safe, code, reply.Reason, [.. reply.Daemons], [.. reply.Detail]);
    }
}
