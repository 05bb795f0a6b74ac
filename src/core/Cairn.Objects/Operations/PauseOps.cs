using Cairn.Maps.Auth;

namespace Cairn.Objects.Operations;

/// <summary>
/// Makes a PG hold new operations on the given namespaces. The version in the reply identifies the pause.
/// </summary>
/// <remarks>
/// This makes a snapshot point-in-time consistent for clients that coordinate their writes with each other. The client
/// that creates the snapshot pauses every PG, has the monitors create the snapshot, and resumes every PG. A write that
/// is not in the snapshot was therefore acknowledged after all PGs had paused. Any write that depends on it is held
/// until its PG has the map with the snapshot, so it is not in the snapshot either.
/// </remarks>
public sealed record PauseOp(IReadOnlyList<string> PausedNamespaces) : ObjectOp
{
    /// <summary>A pause expires after this many milliseconds, in case the client that requested it has died.</summary>
    public const long TimeoutMs = 2000;

    /// <summary>The maximum number of namespaces in one snapshot.</summary>
    public const int MaxNamespaces = 1000;

    public override string Kind => "pause";

    public override StepTraits Traits => StepTraits.TargetsPg;

    /// <summary>A pause changes nothing, but it needs write access because it makes other clients wait.</summary>
    public override Access RequiredAccess => Access.Write;

    public override IReadOnlyList<string> Namespaces => PausedNamespaces;

    public override IReadOnlyList<string> Names => PausedNamespaces;

    public override string? ValidationError => ValidateNamespaces(PausedNamespaces);

    internal static string? ValidateNamespaces(IReadOnlyList<string> namespaces) =>
        namespaces.Count is > 0 and <= MaxNamespaces
            ? null
            : $"expected 1 to {MaxNamespaces} namespaces, got {namespaces.Count}";
}

/// <summary>
/// Ends a pause. Returns <see cref="OpStatus.NotFound"/> if the pause had already ended, in which case a snapshot
/// created in the meantime may be inconsistent.
/// </summary>
/// <param name="PausedNamespaces">
/// The namespaces of the <see cref="PauseOp"/>. The client's capabilities are checked against them.
/// </param>
/// <param name="Pause">The version from the reply to the pause.</param>
public sealed record ResumeOp(IReadOnlyList<string> PausedNamespaces, Eversion Pause) : ObjectOp
{
    public override string Kind => "resume";

    public override StepTraits Traits => StepTraits.TargetsPg;

    public override Access RequiredAccess => Access.Write;

    public override IReadOnlyList<string> Namespaces => PausedNamespaces;

    public override IReadOnlyList<string> Names => PausedNamespaces;

    public override string? ValidationError => PauseOp.ValidateNamespaces(PausedNamespaces);
}
