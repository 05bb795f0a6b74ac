namespace Cairn.Client;

/// <summary>What a compound operation returned.</summary>
/// <param name="Version">The object's version after the operation, or the version that was read.</param>
/// <param name="Steps">One for each step, in their order.</param>
public sealed record OperationResult(ObjectVersion Version, IReadOnlyList<StepOutput> Steps);
