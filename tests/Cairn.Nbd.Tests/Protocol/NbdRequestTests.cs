using Cairn.Nbd.Protocol;

namespace Cairn.Nbd.Tests.Protocol;

public sealed class NbdRequestTests
{
    private const long Size = 1 << 20;

    private static readonly NegotiatedOptions Newest = new(Structured: true, HasAllocation: true);

    /// <summary>
    /// As the protocol specifies, a write beyond the end fails with ENOSPC, and other out-of-range requests with
    /// EINVAL.
    /// </summary>
    [Theory]
    [InlineData(0, 0, 0, 4096, 0)]
    [InlineData(0, 0, Size - 1, 2, 22)]
    [InlineData(1, 0, Size - 1, 2, 28)]
    [InlineData(6, 0, Size, 1, 28)]
    [InlineData(4, 0, Size, 1, 22)]
    [InlineData(4, 0, 0, 1 << 20, 0)]
    [InlineData(7, 0, 0, 0, 22)]
    [InlineData(7, 8, 0, 4096, 0)]
    [InlineData(0, 4, 0, 4096, 0)]
    [InlineData(1, 4, 0, 4096, 22)]
    [InlineData(0, 2, 0, 4096, 22)]
    [InlineData(6, 19, 0, 4096, 0)]
    [InlineData(3, 1, 0, 0, 0)]
    [InlineData(8, 0, 0, 0, 22)]
    [InlineData(5, 0, 0, 4096, 0)]
    [InlineData(5, 64, 0, 4096, 22)]
    public void Requests_are_validated_as_the_protocol_specifies(
        ushort command,
        ushort flags,
        long offset,
        uint length,
        uint error
    ) =>
        Assert.Equal(
            (NbdError)error,
            new NbdRequest((CommandFlags)flags, (CommandCode)command, 1, (ulong)offset, length).Validate(
                Size,
                isReadOnly: false,
                Newest
            )
        );

    [Fact]
    public void Requests_larger_than_32_MiB_are_rejected()
    {
        Assert.Equal(NbdError.None, Write(32 << 20).Validate(1L << 40, isReadOnly: false, Newest));
        Assert.Equal(NbdError.Invalid, Write((32 << 20) + 1).Validate(1L << 40, isReadOnly: false, Newest));
    }

    [Fact]
    public void Writes_to_a_read_only_export_are_not_permitted() =>
        Assert.Equal(NbdError.NotPermitted, Write(1).Validate(Size, isReadOnly: true, Newest));

    [Fact]
    public void Block_status_and_unfragmented_reads_require_negotiation()
    {
        Assert.Equal(
            NbdError.Invalid,
            new NbdRequest(0, CommandCode.BlockStatus, 1, 0, 1).Validate(Size, false, default)
        );
        Assert.Equal(
            NbdError.Invalid,
            new NbdRequest(CommandFlags.DontFragment, CommandCode.Read, 1, 0, 1).Validate(Size, false, default)
        );
    }

    private static NbdRequest Write(uint length) => new(0, CommandCode.Write, 1, 0, length);
}
