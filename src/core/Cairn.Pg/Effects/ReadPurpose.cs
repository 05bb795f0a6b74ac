namespace Cairn.Pg.Effects;

/// <summary>The purpose of a read. The shell divides disk time between the purposes by weight.</summary>
public enum ReadPurpose
{
    /// <summary>A client is waiting for the data.</summary>
    Client,

    /// <summary>
    /// Like <see cref="Client"/>, but the PG sends the read's own buffer untouched, so the shell may defer filling it.
    /// </summary>
    ClientReply,
    Recovery,
    Scrub,
}
