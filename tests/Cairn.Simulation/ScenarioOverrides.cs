using System.Globalization;
using System.Text;

namespace Cairn.Simulation;

/// <summary>
/// The parts of a scenario that are specified instead of derived from the seed, for soak runs with a different mix.
/// </summary>
public sealed record ScenarioOverrides
{
    public static ScenarioOverrides None { get; } = new();

    public int? Osds { get; init; }

    /// <summary>
    /// The type names of the faults to inject, to the exclusion of all others. If empty, they are derived from the
    /// seed.
    /// </summary>
    public IReadOnlyList<string> Faults { get; init; } = [];

    /// <summary>Whether all scenarios are disasters or none is.</summary>
    public bool? Disaster { get; init; }

    /// <summary>Whether all scenarios are about volumes or none is.</summary>
    public bool? Volumes { get; init; }

    /// <summary>Whether all object scenarios also create snapshots or none does. Disasters never do.</summary>
    public bool? Snapshots { get; init; }

    /// <summary>Whether all scenarios are about locks and watches. Otherwise none is.</summary>
    public bool Leases { get; init; }

    /// <summary>Whether to run the scenarios of S3 buckets.</summary>
    public bool Buckets { get; init; }

    /// <summary>Whether to run the scenarios in which a volume is moved, mirrored and published.</summary>
    public bool Attachments { get; init; }

    /// <summary>
    /// Whether to run pairs of destructive commands instead of scenarios. The other overrides do not apply to them.
    /// </summary>
    public bool Pairs { get; init; }

    /// <summary>
    /// Whether to run histories in which an administrator follows the remedies. The other overrides do not apply to them.
    /// </summary>
    public bool Administrator { get; init; }

    /// <summary>
    /// Whether to run histories in which volumes permanently lose data. The other overrides do not apply to them.
    /// </summary>
    public bool VolumeLosses { get; init; }

    /// <summary>Whether to run histories of backups to a hostile target. The other overrides do not apply to them.</summary>
    public bool Backups { get; init; }

    /// <summary>Whether all scenarios use an erasure-coded pool or none does.</summary>
    public bool? Erasure { get; init; }

    /// <summary>
    /// Whether even seeds write objects and xattrs to an erasure-coded pool, while odd seeds use a replicated pool.
    /// </summary>
    public bool IsHalfErasure { get; init; }

    /// <summary>The simulated duration of the fault phase, in seconds.</summary>
    public int? Seconds { get; init; }

    /// <summary>Formats the overrides as arguments of <c>scripts/soak sim</c>.</summary>
    public override string ToString()
    {
        var options = new StringBuilder();
        if (Osds is not null)
        {
            options.Append(CultureInfo.InvariantCulture, $" --osds {Osds}");
        }

        if (Faults.Count > 0)
        {
            options.Append($" --faults {string.Join(',', Faults)}");
        }

        if (Disaster is not null)
        {
            options.Append($" --disasters {FormatSelection(Disaster.Value)}");
        }

        if (Volumes is not null)
        {
            options.Append($" --volumes {FormatSelection(Volumes.Value)}");
        }

        if (Snapshots is not null)
        {
            options.Append($" --snapshots {FormatSelection(Snapshots.Value)}");
        }

        if (Leases)
        {
            options.Append(" --leases all");
        }

        if (Buckets)
        {
            options.Append(" --buckets all");
        }

        if (Attachments)
        {
            options.Append(" --attachments all");
        }

        if (Pairs)
        {
            options.Append(" --pairs all");
        }

        if (Administrator)
        {
            options.Append(" --administrator all");
        }

        if (Backups)
        {
            options.Append(" --backups all");
        }

        if (VolumeLosses)
        {
            options.Append(" --volume-losses all");
        }

        if (Erasure is not null)
        {
            options.Append($" --erasure {FormatSelection(Erasure.Value)}");
        }

        if (IsHalfErasure)
        {
            options.Append(" --erasure half");
        }

        if (Seconds is not null)
        {
            options.Append(CultureInfo.InvariantCulture, $" --seconds {Seconds}");
        }

        return options.ToString();
    }

    private static string FormatSelection(bool selectsAll) => selectsAll ? "all" : "none";
}
