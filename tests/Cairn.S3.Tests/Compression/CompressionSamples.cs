using System.Text;

namespace Cairn.S3.Tests.Compression;

/// <summary>Data that does and does not compress. No two of its ranges are likely to be equal.</summary>
internal static class CompressionSamples
{
    public static byte[] CreateText(int size, int seed = 0)
    {
        StringBuilder text = new();
        for (int line = seed; text.Length < size; line++)
        {
            text.Append(line).Append(" -------------------------------- the request has succeeded\n");
        }

        return Encoding.ASCII.GetBytes(text.ToString(0, size));
    }

    public static byte[] CreateNoise(int size, int seed = 0)
    {
        byte[] noise = new byte[size];
        new Random(seed).NextBytes(noise);
        return noise;
    }

    public static async Task<byte[]> ConcatenateAsync(IAsyncEnumerable<ReadOnlyMemory<byte>> chunks)
    {
        using MemoryStream data = new();
        await foreach (ReadOnlyMemory<byte> chunk in chunks)
        {
            data.Write(chunk.Span);
        }

        return data.ToArray();
    }
}
