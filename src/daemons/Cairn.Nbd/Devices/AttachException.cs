namespace Cairn.Nbd.Devices;

/// <summary>A volume can't be attached to this host or detached from it now. The message says why.</summary>
internal sealed class AttachException(ErrorCode code, string message) : Exception(message), IHasErrorCode
{
    public ErrorCode Code { get; } = code;
}
