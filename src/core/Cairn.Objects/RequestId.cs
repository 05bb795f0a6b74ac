namespace Cairn.Objects;

/// <summary>Uniquely identifies a request by the client's random 64-bit id and a sequence number. A resend keeps the same id.</summary>
/// <param name="Sender">
/// A tag that the OSD derives from the sending entity. The client cannot choose it, so it cannot impersonate another client's requests. 0
/// if unknown, as in entries written by older releases.
/// </param>
public readonly record struct RequestId(ulong Client, ulong Sequence, uint Sender = 0)
{
    /// <summary>Whether this is a resend of the other request, as far as can be determined.</summary>
    public bool IsSameRequest(RequestId other) =>
        Client == other.Client && Sequence == other.Sequence && (Sender == other.Sender || Sender == 0 || other.Sender == 0);

    public override string ToString() => $"client.{Client:x}:{Sequence}";
}
