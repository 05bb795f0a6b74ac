namespace Cairn.Objects;

/// <summary>
/// Uniquely identifies a request by the client's random 64-bit id and a sequence number. A resend keeps the same id.
/// </summary>
/// <param name="Sender">
/// A tag that the OSD derives from the sending entity. The client cannot choose it, so it cannot impersonate another
/// client's requests. It is 0 until an OSD has received the request.
/// </param>
public readonly record struct RequestId(ulong Client, ulong Sequence, uint Sender = 0)
{
    public override string ToString() => $"client.{Client:x}:{Sequence}";
}
