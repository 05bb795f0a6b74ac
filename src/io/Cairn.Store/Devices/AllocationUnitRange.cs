namespace Cairn.Store.Devices;

/// <summary>A contiguous range of allocation units on a device.</summary>
internal readonly record struct AllocationUnitRange(int Start, int Count)
{
    public int End => Start + Count;
}
