namespace Cairn.Simulation.Buckets;

/// <summary>The data of the objects that the bucket workloads write.</summary>
internal static class SampleData
{
    /// <summary>
    /// Returns data that depends on a value. It starts with up to 150 bytes that do not compress, and the rest does.
    /// </summary>
    public static byte[] Create(int value, int size)
    {
        int incompressibleBytes = value / 5 % 4 * 50;
        byte[] data = new byte[size];
        for (int i = 0; i < size; i++)
        {
            int step = i < incompressibleBytes ? i : i % 5;
            data[i] = (byte)((value * 31) + step);
        }

        return data;
    }
}
