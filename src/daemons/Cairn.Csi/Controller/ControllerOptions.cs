namespace Cairn.Csi.Controller;

/// <param name="Pools">The pools in which volumes can be created. The first is the default.</param>
/// <param name="TrashRetention">How long a deleted volume can be restored from the trash.</param>
internal sealed record ControllerOptions(IReadOnlyList<string> Pools, TimeSpan TrashRetention);
