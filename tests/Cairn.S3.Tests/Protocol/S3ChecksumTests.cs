using CsCheck;
using Google.Protobuf;

namespace Cairn.S3.Tests.Protocol;

public sealed class S3ChecksumTests
{
    /// <remarks>Source: the check values in Greg Cook's catalog of CRC algorithms.</remarks>
    [Theory]
    [InlineData("CRC32", "CBF43926")]
    [InlineData("CRC32C", "E3069283")]
    [InlineData("CRC64NVME", "AE8B14860A799888")]
    public void A_CRC_has_its_check_value_and_follows_from_those_of_the_parts(string algorithm, string check)
    {
        Assert.Equal(check, Convert.ToHexString(Compute(algorithm, "123456789"u8.ToArray())));
        Gen.Byte.Array[0, 3000]
            .Array[1, 5]
            .Sample(parts =>
                Assert.Equal(
                    Compute(algorithm, [.. parts.SelectMany(static part => part)]),
                    S3Checksum
                        .Combine(
                            algorithm,
                            isComposite: false,
                            [
                                .. parts.Select(part => new Blob
                                {
                                    Size = part.Length,
                                    Checksum = ByteString.CopyFrom(Compute(algorithm, part)),
                                }),
                            ]
                        )
                        .Value.ToByteArray()
                )
            );
    }

    private static byte[] Compute(string algorithm, byte[] data)
    {
        using S3Checksum checksum = new(algorithm);
        checksum.Append(data);
        return checksum.Finish();
    }
}
