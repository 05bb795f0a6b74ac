using Cairn.Messaging.ControlPlane;
using Grpc.Core;

namespace Cairn.Client;

/// <summary>Converts a failed call to the monitors into a library exception.</summary>
internal static class MonitorErrorTranslator
{
    public static CairnException Translate(MonitorException error)
    {
        CairnStatus status = error.Status switch
        {
            StatusCode.Unavailable => CairnStatus.Unreachable,
            StatusCode.PermissionDenied or StatusCode.Unauthenticated => CairnStatus.PermissionDenied,
            StatusCode.Unimplemented => CairnStatus.NotSupported,
            StatusCode.FailedPrecondition => CairnStatus.Refused,
            StatusCode.Aborted => CairnStatus.OutcomeUnknown,
            _ => CairnStatus.InvalidArgument,
        };
        return new CairnException(status, error.Message, error);
    }
}
