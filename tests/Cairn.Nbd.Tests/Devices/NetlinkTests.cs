using System.Buffers.Binary;
using Cairn.Nbd.Devices;
using Cairn.Nbd.Devices.Netlink;
using CsCheck;

namespace Cairn.Nbd.Tests.Devices;

public sealed class NetlinkTests
{
    /// <summary>Every Linux kernel has the control family, which resolves the others.</summary>
    [Fact]
    public void A_request_to_the_kernel_and_its_reply_are_encoded_correctly()
    {
        using NetlinkSocket kernel = new();
        NetlinkReply found = kernel.SendRequest(new NetlinkRequest(0x10, 3, 5).Add(2, "nlctrl"), 5);
        Assert.Equal((0, (ushort?)0x10), (found.Error, NbdNetlinkCodec.ReadFamilyId(found)));
        NetlinkReply unknown = kernel.SendRequest(new NetlinkRequest(0x10, 3, 6).Add(2, "no-such"), 6);
        Assert.Equal((2, null), (unknown.Error, NbdNetlinkCodec.ReadFamilyId(unknown)));
    }

    /// <summary>
    /// The expected bytes were written by hand from the kernel headers, because the driver is not available where these
    /// tests run.
    /// </summary>
    [Fact]
    public void The_connect_request_has_the_encoding_that_the_driver_expects()
    {
        string expected = string.Concat(
            "78000000",
            "1D00",
            "0500",
            "02000000",
            "00000000", // 120 bytes, family 29, a request with acknowledgment, sequence number 2.
            "01010000", // "Connect"
            "0C000200",
            "0000004000000000", // Size: 1 GiB.
            "0C000300",
            "0002000000000000", // Block size: 512.
            "0C000400",
            "0000000000000000", // No request timeout.
            "0C000800",
            "8051010000000000", // Wait one day for a new socket.
            "0C000500",
            "2300000000000000", // Read-only, with discard, and without a write cache.
            "16000A00",
            "636169726E20762F61203320666620726F00",
            "0000", // The backend string.
            "10000700",
            "0C000100",
            "08000100",
            "09000000"
        ); // One socket, descriptor 9.
        DeviceBackendId backend = new("v/a", 3, "ff", IsReadOnly: true);
        byte[] message = NbdNetlinkCodec
            .BuildConnectRequest(29, 2, new NbdDeviceConfig(backend.ToString(), 1 << 30, IsReadOnly: true), 9)
            .ToArray();
        Assert.Equal(expected, Convert.ToHexString(message));
    }

    [Fact]
    public void Arbitrary_replies_are_parsed_or_rejected_cleanly() =>
        Gen.Select(Gen.Byte.Array[0, 60], Gen.Int[0, 70], Gen.Bool)
            .Sample(
                (bytes, length, fits) =>
                {
                    if (bytes.Length >= 16)
                    {
                        BinaryPrimitives.WriteInt32LittleEndian(bytes, fits ? bytes.Length : length);
                        BinaryPrimitives.WriteUInt32LittleEndian(bytes.AsSpan(8), 1);
                    }

                    try
                    {
                        _ = NetlinkReply.Read(bytes, 1, [])?.GetUInt32(1);
                    }
                    catch (InvalidDataException)
                    {
                        // Rejecting the input is the expected behavior.
                    }
                }
            );

    [Fact]
    public void A_device_backend_string_round_trips()
    {
        DeviceBackendId backend = new("vms/db-1", 12, "0123456789abcdef", IsReadOnly: false);
        Assert.Equal("cairn vms/db-1 12 0123456789abcdef rw", backend.ToString());
        Assert.Equal(backend, DeviceBackendId.Parse(backend.ToString()));
        Assert.Equal(
            backend with
            {
                IsReadOnly = true,
            },
            DeviceBackendId.Parse((backend with { IsReadOnly = true }).ToString())
        );
        DeviceBackendId snapshot = backend with { Volume = "vms/db-1@monday", IsReadOnly = true, Snapshot = 7 };
        Assert.Equal("cairn vms/db-1@monday 12 0123456789abcdef ro 7", snapshot.ToString());
        Assert.Equal(snapshot, DeviceBackendId.Parse(snapshot.ToString()));
        string[] others =
        [
            "",
            "/dev/sda",
            "cairn",
            "cairn vms/db x 00 rw",
            "cairn vms/db 1 00 x",
            "cairn vms/db 1 00 rw 7",
            "cairn vms/db 1 00 ro x",
        ];
        Assert.All(others, static other => Assert.Null(DeviceBackendId.Parse(other)));
    }
}
