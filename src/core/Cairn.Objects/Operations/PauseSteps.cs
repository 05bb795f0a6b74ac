using Cairn.Maps.Auth;

namespace Cairn.Objects.Operations;

/// <summary>
/// Has a PG hold back the operations on some namespaces that arrive from now on. The answer's version names the pause.
/// </summary>
/// <remarks>
/// This makes a snapshot one instant for clients that tell each other of their writes. The snapshot's maker pauses every PG, has the
/// monitors make the snapshot, and resumes every PG. A write that is not in the snapshot was then answered after all PGs had paused.
/// Whatever follows from it is held back until its PG has the snapshot's map, and so it is not in the snapshot either.
/// </remarks>
public sealed record PauseOp(IReadOnlyList<string> Paused) : ObjectOp
{
    /// <summary>A pause expires after this many milliseconds, because the client that asked for it may have died.</summary>
    public const long LongestMs = 2000;

    /// <summary>The most namespaces that one snapshot can cover.</summary>
    public const int NamespacesMax = 1000;

    public override string Kind => "pause";

    public override StepTraits Traits => StepTraits.OfPg;

    /// <summary>A pause changes nothing, but it needs write access because it makes other clients wait.</summary>
    public override Access Needs => Access.Write;

    public override IReadOnlyList<string> Namespaces => Paused;

    public override IReadOnlyList<string> Names => Paused;

    public override string? Fault => FaultOf(Paused);

    internal static string? FaultOf(IReadOnlyList<string> namespaces) =>
        namespaces.Count is > 0 and <= NamespacesMax ? null : $"it names {namespaces.Count} namespaces, and takes 1 to {NamespacesMax}";
}

/// <summary>
/// Ends a pause. The answer is <see cref="OpStatus.NotFound"/> if it had already ended, and then a snapshot made meanwhile may be torn.
/// </summary>
/// <param name="Paused">The namespaces of the <see cref="PauseOp"/>. The client's rights are checked against them.</param>
/// <param name="Pause">The version from the reply to the pause.</param>
public sealed record ResumeOp(IReadOnlyList<string> Paused, Eversion Pause) : ObjectOp
{
    public override string Kind => "resume";

    public override StepTraits Traits => StepTraits.OfPg;

    public override Access Needs => Access.Write;

    public override IReadOnlyList<string> Namespaces => Paused;

    public override IReadOnlyList<string> Names => Paused;

    public override string? Fault => PauseOp.FaultOf(Paused);
}
