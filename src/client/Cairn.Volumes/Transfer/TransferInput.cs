namespace Cairn.Volumes.Transfer;

/// <summary>Reads the stream of an import.</summary>
internal static class TransferInput
{
    /// <summary>Replaces <see cref="Stream.ReadAtLeastAsync"/>, which resumes on the thread pool.</summary>
    /// <returns>The number of bytes read, which is less than requested only at the end of the input.</returns>
    public static async Task<int> FillAsync(Stream input, Memory<byte> buffer, CancellationToken cancellationToken)
    {
        int total = 0;
        while (total < buffer.Length)
        {
            int read = await input.ReadAsync(buffer[total..], cancellationToken).NoContext();
            if (read <= 0)
            {
                break;
            }

            total += read;
        }

        return total;
    }
}
