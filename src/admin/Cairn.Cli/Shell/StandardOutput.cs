using System.Runtime.InteropServices;
using Cairn.Hosting;
using Cairn.Linux;

namespace Cairn.Cli.Shell;

/// <summary>
/// A standard output stream that reports a broken pipe. .NET's own stream ignores that error, so a command without an
/// end would run forever, and a pool listing would run to completion.
/// </summary>
internal sealed class StandardOutput : Stream
{
    private const int Descriptor = 1;
    private const int Interrupted = 4; // EINTR
    private const int WouldBlock = 11; // EAGAIN: the parent process made the pipe nonblocking.
    private const int BrokenPipe = 32; // EPIPE
    private const short Writable = 4; // POLLOUT
    private const int GetDescriptorFlags = 1; // F_GETFD

    private static readonly bool IsOpen = IsInherited(Descriptor);

    public override bool CanRead => false;

    public override bool CanSeek => false;

    public override bool CanWrite => true;

    public override long Length => throw new NotSupportedException();

    public override long Position
    {
        get => throw new NotSupportedException();
        set => throw new NotSupportedException();
    }

    /// <summary>
    /// Whether the parent process passed this descriptor. It is not enough that the descriptor is open, because the
    /// runtime uses the numbers that the parent left free. Only an inherited descriptor lacks FD_CLOEXEC.
    /// </summary>
    public static bool IsInherited(int descriptor) => Libc.fcntl(descriptor, GetDescriptorFlags) == 0;

    public static bool IsBrokenPipe(Exception e) => e is IOException { HResult: BrokenPipe };

    /// <summary>Whether a destination is standard output, so that nothing but the data may be printed.</summary>
    public static bool IsStandardOutputPath(string path) => path == "-" || FileStatus.IsSameFile(path, "/dev/stdout");

    /// <summary>Opens a text writer that flushes after every write.</summary>
    public static TextWriter OpenText() =>
        new EscapingTextWriter(new StreamWriter(new StandardOutput()) { AutoFlush = true });

    public override void Write(ReadOnlySpan<byte> buffer)
    {
        while (!buffer.IsEmpty)
        {
            int written = WriteSome(buffer);
            buffer = buffer[written..];
        }
    }

    public override void Write(byte[] buffer, int offset, int count) => Write(buffer.AsSpan(offset, count));

    public override void Flush() { }

    public override int Read(byte[] buffer, int offset, int count) => throw new NotSupportedException();

    public override long Seek(long offset, SeekOrigin origin) => throw new NotSupportedException();

    public override void SetLength(long value) => throw new NotSupportedException();

    /// <summary>Calls write(2) once.</summary>
    /// <returns>The number of bytes written, which is 0 if the caller has to try again.</returns>
    private static unsafe int WriteSome(ReadOnlySpan<byte> buffer)
    {
        if (!IsOpen)
        {
            throw new IOException("cannot write to standard output: it is closed");
        }

        nint written;
        fixed (byte* start = buffer)
        {
            written = Libc.write(Descriptor, start, buffer.Length);
        }

        if (written >= 0)
        {
            return (int)written;
        }

        PrepareRetryOrThrow(Marshal.GetLastPInvokeError());
        return 0;
    }

    /// <summary>Handles the errno of a failed write. It returns when the write can be tried again.</summary>
    private static void PrepareRetryOrThrow(int error)
    {
        if (error == WouldBlock)
        {
            WaitUntilWritable();
        }
        else if (error is not 0 and not Interrupted)
        {
            string reason = Marshal.GetPInvokeErrorMessage(error);
            throw new IOException($"cannot write to standard output: {reason}", error);
        }
    }

    private static void WaitUntilWritable()
    {
        // The result does not matter, because the caller retries the write and handles its error.
        var pollDescriptor = new PollDescriptor(Descriptor, Writable);
        _ = Libc.poll(ref pollDescriptor, 1, Timeout.Infinite);
    }
}
