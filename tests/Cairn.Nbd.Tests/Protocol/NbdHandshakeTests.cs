using System.Buffers.Binary;
using Cairn.Nbd.Protocol;
using CsCheck;

namespace Cairn.Nbd.Tests.Protocol;

public sealed class NbdHandshakeTests
{
    [Fact]
    public void A_client_negotiates_an_export_with_structured_replies_and_block_status()
    {
        HandshakeClient client = new();
        Assert.Empty(client.SendFlags());
        Assert.Equal([OptionReplyType.Ack], GetReplyTypes(client.SendOption(OptionCode.StructuredReply)));
        Assert.Equal(
            [OptionReplyType.MetaContext, OptionReplyType.Ack],
            GetReplyTypes(
                client.SendOption(
                    OptionCode.SetMetaContext,
                    HandshakeClient.BuildContextData("vms/db", "base:allocation", "x:y")
                )
            )
        );
        (OptionReplyType Reply, byte[] Data)[] go = client.SendOption(
            OptionCode.Go,
            HandshakeClient.BuildGoData("vms/db", 1, 3)
        );
        Assert.Equal(
            [OptionReplyType.Info, OptionReplyType.Info, OptionReplyType.Info, OptionReplyType.Ack],
            GetReplyTypes(go)
        );
        Assert.Equal(1UL << 20, BinaryPrimitives.ReadUInt64BigEndian(go[0].Data.AsSpan(2)));
        Assert.Equal("vms/db"u8, go[1].Data.AsSpan(2));
        Assert.Equal(
            new NegotiatedOptions(Structured: true, HasAllocation: true),
            Assert.IsType<StartTransmissionStep>(client.FinalStep).NegotiatedOptions
        );
    }

    [Theory]
    [InlineData(3u, 10)]
    [InlineData(1u, 134)]
    public void The_export_name_option_works_with_and_without_zero_padding(uint flags, int bytes)
    {
        HandshakeClient client = new();
        client.SendFlags(flags);
        Assert.Equal(
            bytes,
            client.Send(HandshakeClient.BuildOption(OptionCode.ExportName, new OptionWriter().Add("vms/db"))).Length
        );
        Assert.IsType<StartTransmissionStep>(client.FinalStep);
    }

    [Fact]
    public void Invalid_and_unknown_options_are_rejected_and_negotiation_continues()
    {
        HandshakeClient client = new();
        client.SendFlags();
        Assert.Equal([OptionReplyType.Unsupported], GetReplyTypes(client.SendOption((OptionCode)11)));
        Assert.Equal(
            [OptionReplyType.Invalid],
            GetReplyTypes(client.SendOption(OptionCode.List, new OptionWriter().Add(1u)))
        );
        Assert.Equal(
            [OptionReplyType.Invalid],
            GetReplyTypes(client.SendOption(OptionCode.Go, new OptionWriter().Add(uint.MaxValue)))
        );
        Assert.Equal(
            [OptionReplyType.Invalid],
            GetReplyTypes(
                client.SendOption(
                    OptionCode.SetMetaContext,
                    HandshakeClient.BuildContextData("vms/db", "base:allocation")
                )
            )
        );
        Assert.Equal(
            [OptionReplyType.TooBig],
            GetReplyTypes(
                client.SendOption(OptionCode.Go, new OptionWriter().AddZeroes(NbdHandshake.MaxOptionBytes * 3))
            )
        );
        Assert.Equal(
            [OptionReplyType.Unknown],
            GetReplyTypes(client.SendOption(OptionCode.Go, HandshakeClient.BuildGoData("vms/no")))
        );
        Assert.Equal([OptionReplyType.Policy], GetReplyTypes(client.SendOption(OptionCode.StartTls)));
        Assert.Equal(
            [OptionReplyType.Server, OptionReplyType.Server, OptionReplyType.Ack],
            GetReplyTypes(client.SendOption(OptionCode.List))
        );
        Assert.Null(client.FinalStep);
        Assert.Equal([OptionReplyType.Ack], GetReplyTypes(client.SendOption(OptionCode.Abort)));
        Assert.IsType<DisconnectStep>(client.FinalStep);
    }

    /// <summary>A client that uses NBD_OPT_EXPORT_NAME interprets whatever it receives as the export's size.</summary>
    [Fact]
    public void The_export_name_option_disconnects_if_the_name_is_too_long()
    {
        HandshakeClient client = new();
        client.SendFlags();
        Assert.Empty(
            client.Send(
                HandshakeClient.BuildOption(
                    OptionCode.ExportName,
                    new OptionWriter().AddZeroes(NbdHandshake.MaxOptionBytes + 1)
                )
            )
        );
        Assert.IsType<DisconnectStep>(client.FinalStep);
    }

    [Fact]
    public void A_context_selected_for_one_export_does_not_apply_to_another()
    {
        HandshakeClient client = new();
        client.SendFlags();
        client.SendOption(OptionCode.StructuredReply);
        client.SendOption(OptionCode.SetMetaContext, HandshakeClient.BuildContextData("vms/db", "base:allocation"));
        Assert.Equal(
            [OptionReplyType.Unknown],
            GetReplyTypes(
                client.SendOption(
                    OptionCode.SetMetaContext,
                    HandshakeClient.BuildContextData("vms/web", "base:allocation")
                )
            )
        );
        client.SendOption(OptionCode.Go, HandshakeClient.BuildGoData("vms/db"));
        Assert.False(Assert.IsType<StartTransmissionStep>(client.FinalStep).NegotiatedOptions.HasAllocation);
    }

    [Fact]
    public void Each_snapshot_has_its_own_dirty_bitmap_context()
    {
        HandshakeClient client = new();
        client.SendFlags();
        client.SendOption(OptionCode.StructuredReply);
        Assert.Equal(
            ["qemu:dirty-bitmap:monday", "qemu:dirty-bitmap:tuesday"],
            client
                .SendOption(OptionCode.ListMetaContext, HandshakeClient.BuildContextData("vms/db", "qemu:"))
                .SkipLast(1)
                .Select(static r => System.Text.Encoding.UTF8.GetString(r.Data.AsSpan(4)))
        );
        Assert.Equal(
            [OptionReplyType.MetaContext, OptionReplyType.MetaContext, OptionReplyType.Ack],
            GetReplyTypes(
                client.SendOption(
                    OptionCode.SetMetaContext,
                    HandshakeClient.BuildContextData(
                        "vms/db",
                        "qemu:dirty-bitmap:tuesday",
                        "base:allocation",
                        "qemu:dirty-bitmap:no"
                    )
                )
            )
        );
        client.SendOption(OptionCode.Go, HandshakeClient.BuildGoData("vms/db"));
        NegotiatedOptions negotiatedOptions = Assert.IsType<StartTransmissionStep>(client.FinalStep).NegotiatedOptions;
        Assert.True(negotiatedOptions.HasAllocation);
        Assert.Equal([new DirtyBitmapContext(3, 12)], negotiatedOptions.DirtyBitmaps);
    }

    [Fact]
    public void Starting_TLS_resets_the_negotiation()
    {
        HandshakeClient client = new(requiresTls: true);
        client.SendFlags();
        Assert.Equal([OptionReplyType.TlsRequired], GetReplyTypes(client.SendOption(OptionCode.StructuredReply)));
        Assert.Equal(
            [OptionReplyType.TlsRequired],
            GetReplyTypes(client.SendOption(OptionCode.Go, HandshakeClient.BuildGoData("vms/db")))
        );
        Assert.Equal([OptionReplyType.Ack], GetReplyTypes(client.SendOption(OptionCode.StartTls)));
        Assert.Equal([OptionReplyType.Invalid], GetReplyTypes(client.SendOption(OptionCode.StartTls)));
        client.SendOption(OptionCode.Go, HandshakeClient.BuildGoData("vms/db"));
        Assert.Equal(
            new NegotiatedOptions(false, false),
            Assert.IsType<StartTransmissionStep>(client.FinalStep).NegotiatedOptions
        );
    }

    /// <summary>
    /// For any client input, the server replies or disconnects, and never needs more memory than the maximum option
    /// size.
    /// </summary>
    [Fact]
    public void Arbitrary_client_input_is_handled_safely()
    {
        byte[][] messages =
        [
            HandshakeClient.BuildOption(OptionCode.StructuredReply),
            HandshakeClient.BuildOption(OptionCode.List),
            HandshakeClient.BuildOption(OptionCode.StartTls),
            HandshakeClient.BuildOption(OptionCode.Info, HandshakeClient.BuildGoData("vms/db", 0, 1, 2, 3)),
            HandshakeClient.BuildOption(OptionCode.ListMetaContext, HandshakeClient.BuildContextData("vms/db")),
            HandshakeClient.BuildOption(
                OptionCode.SetMetaContext,
                HandshakeClient.BuildContextData("vms/db", "base:allocation")
            ),
            HandshakeClient.BuildOption(OptionCode.Go, HandshakeClient.BuildGoData("vms/no")),
        ];
        Gen<byte[]> input = Gen.Select(
                Gen.Int[0, messages.Length - 1].Array[0, 8],
                Gen.Select(Gen.Int[0, 200], Gen.Byte).Array[0, 4]
            )
            .Select(
                (which, wrong) =>
                {
                    byte[] bytes = [0, 0, 0, 3, .. which.SelectMany(i => messages[i])];
                    foreach ((int at, byte value) in wrong)
                    {
                        bytes[at % bytes.Length] = value;
                    }

                    return bytes;
                }
            );
        Gen.Select(input, Gen.Bool)
            .Sample((bytes, needsTls) => Assert.True(new HandshakeClient(needsTls).Send(bytes).Length < 1 << 20));
        Gen.Byte.Array[0, 400]
            .Sample(static bytes => Assert.True(new HandshakeClient().Send([0, 0, 0, 3, .. bytes]).Length < 1 << 20));
    }

    private static OptionReplyType[] GetReplyTypes((OptionReplyType Reply, byte[] Data)[] replies) =>
        [.. replies.Select(static r => r.Reply)];
}
