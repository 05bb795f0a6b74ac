namespace Cairn.Objects;

/// <summary>Identifies a request for ever, by the client's random 64-bit id and a sequence number. A resend keeps the same id.</summary>
/// <param name="Sender">
/// A mark of the sending entity as the OSD knows it. The client can't choose it, so it can't pass off its requests as another's. It is 0 if
/// unknown, as in what older programs recorded.
/// </param>
public readonly record struct RequestId(ulong Client, ulong Sequence, uint Sender = 0)
{
    /// <summary>Whether this is a resend of the other request, as far as is known.</summary>
    public bool IsAgain(RequestId other) =>
        Client == other.Client && Sequence == other.Sequence && (Sender == other.Sender || Sender == 0 || other.Sender == 0);

    public override string ToString() => $"client.{Client:x}:{Sequence}";
}
