namespace Cairn.Client;

/// <summary>The result of a compound operation.</summary>
/// <param name="Version">The object's version after the operation, or the version that was read.</param>
/// <param name="Steps">The output of each step, in order.</param>
public sealed record OperationResult(ObjectVersion Version, IReadOnlyList<StepOutput> Steps);
