using Cairn.Nbd.Protocol;

namespace Cairn.Nbd.Serving;

/// <summary>An export is not available. The reply code and the message go to the client.</summary>
internal sealed class ExportException(OptionReply reply, string message) : Exception(message), IHasErrorCode
{
    public ErrorCode Code => Reply == OptionReply.Unknown ? ErrorCode.VolumeNotFound : ErrorCode.Refused;

    public OptionReply Reply => reply;
}
