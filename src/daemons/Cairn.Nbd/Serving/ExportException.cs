using Cairn.Nbd.Protocol;

namespace Cairn.Nbd.Serving;

/// <summary>An export is not available. The reply type and the message are sent to the client.</summary>
internal sealed class ExportException(OptionReplyType reply, string message) : Exception(message), IHasErrorCode
{
    public ErrorCode Code => Reply == OptionReplyType.Unknown ? ErrorCode.VolumeNotFound : ErrorCode.Refused;

    public OptionReplyType Reply => reply;
}
