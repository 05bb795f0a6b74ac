namespace Cairn.Pg.Effects;

/// <summary>The purpose of a read. The shell divides disk time between the purposes by weight.</summary>
public enum ReadPurpose
{
    /// <summary>A client is waiting for the data.</summary>
    Client,
    Recovery,

    /// <summary>Like <see cref="Recovery"/>, but the core does not retain the borrowed buffer.</summary>
    RecoveryParts,
    Scrub,
}
