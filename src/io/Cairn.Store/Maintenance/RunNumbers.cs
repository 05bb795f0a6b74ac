namespace Cairn.Store.Maintenance;

/// <summary>Allocates a unique number for each run. A checkpoint may need one while other runs are being merged.</summary>
internal sealed class RunNumbers(ulong free)
{
    /// <summary>The next that nobody has.</summary>
    public ulong Free { get; private set; } = free;

    public ulong Next() => Free++;
}
