using System.Buffers;
using System.IO.Compression;
using Cairn.Common;

namespace Cairn.Buckets.Compression;

/// <summary>Compresses and decompresses single frames in place. It is thread-safe.</summary>
/// <remarks>
/// The contexts for compression take several hundred KiB. They are borrowed only for the duration of one call, so their number
/// follows that of the running threads, however many transfers are waiting for their clients.
/// </remarks>
internal static class FrameCodec
{
    /// <summary>Level 3 makes text 7 % smaller than this one, and takes a quarter longer.</summary>
    private const int Level = 1;

    /// <summary>A frame stays raw unless it saves one part in this many. Source: Ceph's BlueStore.</summary>
    private const int MinSavingDivisor = 8;

    private const int MaxIdleWorkspaces = 16;

    private static readonly Stack<Workspace> Idle = new();

    /// <summary>Returns whether compressing some data would save enough.</summary>
    public static bool IsCompressible(ReadOnlySpan<byte> sample)
    {
        Workspace workspace = Rent();
        try
        {
            int length = workspace.CompressToScratch(sample);
            return SavesEnough(sample.Length, length);
        }
        finally
        {
            Return(workspace);
        }
    }

    /// <summary>Replaces the start of a frame with its compressed form, if that saves enough.</summary>
    /// <returns>The encoded length, which is that of the frame if it has been left raw.</returns>
    public static int Compress(Span<byte> frame)
    {
        Workspace workspace = Rent();
        try
        {
            int length = workspace.CompressToScratch(frame);
            if (!SavesEnough(frame.Length, length))
            {
                return frame.Length;
            }

            workspace.Scratch.AsSpan(0, length).CopyTo(frame);
            return length;
        }
        finally
        {
            Return(workspace);
        }
    }

    /// <summary>Reverses <see cref="Compress"/>.</summary>
    /// <param name="frame">It has the plain size, and starts with the compressed form.</param>
    /// <returns>False if the compressed form is damaged, or does not yield exactly the plain size.</returns>
    public static bool TryDecompress(Span<byte> frame, int compressedBytes)
    {
        Workspace workspace = Rent();
        try
        {
            Span<byte> compressed = workspace.Scratch.AsSpan(0, compressedBytes);
            frame[..compressedBytes].CopyTo(compressed);
            bool isIntact = ZstandardDecoder.TryDecompress(compressed, frame, out int plainBytes);
            return isIntact && plainBytes == frame.Length;
        }
        finally
        {
            Return(workspace);
        }
    }

    private static bool SavesEnough(int plainBytes, int compressedBytes) =>
        (plainBytes - compressedBytes) * MinSavingDivisor >= plainBytes;

    private static Workspace Rent()
    {
        lock (Idle)
        {
            if (Idle.TryPop(out Workspace? workspace))
            {
                return workspace;
            }
        }

        return new Workspace();
    }

    private static void Return(Workspace workspace)
    {
        lock (Idle)
        {
            if (Idle.Count < MaxIdleWorkspaces)
            {
                Idle.Push(workspace);
                return;
            }
        }

        workspace.Dispose();
    }

    private sealed class Workspace : IDisposable
    {
        private static readonly ZstandardCompressionOptions Options = new() { Quality = Level, AppendChecksum = true };

        private readonly ZstandardEncoder _encoder = new(Options);

        public byte[] Scratch { get; } = new byte[ZstandardEncoder.GetMaxCompressedLength(FrameLayout.MaxFrameBytes)];

        /// <summary>Compresses some data as one frame into <see cref="Scratch"/>, and returns its length there.</summary>
        public int CompressToScratch(ReadOnlySpan<byte> data)
        {
            _encoder.Reset();
            OperationStatus status = _encoder.Compress(data, Scratch, out _, out int length, isFinalBlock: true);
            Invariant.Require(
                status == OperationStatus.Done,
                $"compressing {data.Length} bytes has ended with {status}"
            );
            return length;
        }

        public void Dispose() => _encoder.Dispose();
    }
}
