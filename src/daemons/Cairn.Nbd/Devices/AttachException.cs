namespace Cairn.Nbd.Devices;

/// <summary>
/// A volume cannot currently be attached to or detached from this host. The message gives the reason.
/// </summary>
internal sealed class AttachException(ErrorCode code, string message) : Exception(message), IHasErrorCode
{
    public ErrorCode Code { get; } = code;
}
