using Cairn.Common;

namespace Cairn.Configuration;

/// <summary>
/// The definition of an option: its type, range, default and description. Shown by <c>cairn config help</c>.
/// </summary>
/// <param name="Default">
/// The default in configuration file syntax, or null if the option has no default and must be set wherever it is
/// needed.
/// </param>
/// <param name="Doc">One or two sentences that explain what the option does and why it has this default.</param>
public sealed record ConfigOption(string Name, OptionKind Kind, string? Default, string Doc)
{
    /// <summary>The minimum value, in seconds for durations and in bytes for sizes.</summary>
    public double Min { get; init; } = double.NegativeInfinity;

    public double Max { get; init; } = double.PositiveInfinity;

    public IReadOnlyList<string> Choices { get; init; } = [];

    /// <summary>Whether a new value takes effect only at the daemon's next start.</summary>
    public bool RequiresRestart { get; init; }

    /// <summary>
    /// Whether the option cannot be set in the central configuration, because a wrong value could disconnect daemons or
    /// disable encryption.
    /// </summary>
    public bool IsLocal { get; init; }

    /// <summary>The only type of entity that reads the option, or null if several do.</summary>
    public EntityType? UsedBy { get; init; }

    /// <summary>Whether the option is allowed only in the section of a single daemon, such as <c>[mon.a]</c>.</summary>
    public bool PerDaemon { get; init; }
}
