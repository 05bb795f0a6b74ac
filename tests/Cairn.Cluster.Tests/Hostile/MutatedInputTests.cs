using System.Collections;
using System.Globalization;
using System.Security.Cryptography;
using System.Security.Cryptography.X509Certificates;
using Cairn.Common;
using Cairn.Hosting.Certificates;
using Cairn.Maps;
using Cairn.Maps.Codecs;
using Cairn.Messaging.DataPlane;
using Cairn.Messaging.DataPlane.Wire;
using Cairn.Messaging.Wire;
using Cairn.Pg.Messages;
using Cairn.Security;
using Google.Protobuf;
using Google.Protobuf.Reflection;

namespace Cairn.Cluster.Tests.Hostile;

/// <summary>
/// Whatever bytes a peer sends with a correct checksum, a parser must either accept them or report them as malformed,
/// and must not allocate memory for sizes that they merely declare. <c>scripts/soak hostile parsers</c> tries millions of
/// inputs, with other seeds.
/// </summary>
public sealed class MutatedInputTests
{
    private const int CorpusMax = 2000;
    private const long AllocatedMax = 8 << 20;

    private static readonly int Inputs = GetIntSetting("CAIRN_HOSTILE_INPUTS", 3000);
    private static readonly long[] Numbers =
    [
        0,
        1,
        2,
        3,
        16,
        127,
        128,
        4096,
        1 << 24,
        int.MaxValue,
        uint.MaxValue,
        long.MaxValue,
        -1,
    ];
    private static readonly byte[] Payload = new byte[16];

    private readonly int _seed = GetIntSetting("CAIRN_HOSTILE_SEED", 1);
    private readonly Random _random;

    public MutatedInputTests() => _random = new Random(_seed);

    /// <summary>This includes the handshake frames.</summary>
    [Fact]
    public void Mutated_frame_headers_are_accepted_or_reported_as_malformed() =>
        Fuzz<FrameFormatException>(
            Enumerable
                .Range(0, CorpusMax)
                .Select(_ => CreateRandomMessage(FrameHeader.Descriptor, depth: 0).ToByteArray()),
            static bytes => FrameDecoder.Decode(bytes, Payload.AsMemory(0, bytes.Length % 2 * Payload.Length))
        );

    /// <summary>
    /// For most message types, zeros of the right length are valid. Peering messages end with a version.
    /// </summary>
    [Fact]
    public void Mutated_messages_between_OSDs_are_accepted_or_reported_as_malformed() =>
        Fuzz<FormatException>(
            from kind in Enumerable.Range(0, 40)
            from length in Enumerable.Range(0, 200)
            from last in new byte[] { 0, (byte)PgProtocol.Newest }
            select (byte[])[2, (byte)kind, .. new byte[length], last],
            static bytes => PgMessageCodec.Decode(bytes, default)
        );

    [Fact]
    public void Mutated_maps_are_accepted_or_reported_as_malformed() =>
        Fuzz<MapFormatException>(
            Enumerable
                .Range(0, CorpusMax)
                .Select(_ =>
                    (byte[])
                        [
                            .. new OsdMap { Fsid = Guid.Empty, Crush = Crush.CrushMap.CreateDefault() }.Encode(),
                            .. CreateRandomMessage(Cairn.Maps.Wire.OsdMapFull.Descriptor, depth: 0).ToByteArray(),
                        ]
                ),
            static bytes => OsdMap.Decode(bytes)
        );

    /// <summary>
    /// Any peer can send one before authenticating. Each costs a signature check, so fewer are tested.
    /// </summary>
    [Fact]
    public void Mutated_certificates_are_rejected_or_keep_their_identity()
    {
        DirectoryInfo directory = Directory.CreateTempSubdirectory("cairn-spoiled-");
        try
        {
            using ClusterCa ca = ClusterCa.Create(directory.FullName, Guid.NewGuid(), TimeProvider.System);
            TrustedCas trusted = TrustedCas.Read(directory.FullName);
            Credential issued = new(EntityName.Osd(3), Generation: 7);
            using ECDsa key = ClusterCa.GenerateKey();
            Fuzz<CryptographicException>(
                Enumerable
                    .Range(0, 10)
                    .Select(i => ca.Sign(issued, new PublicKey(key), [$"host{i}"], TimeProvider.System).RawData),
                bytes =>
                {
                    using X509Certificate2 certificate = X509CertificateLoader.LoadCertificate(bytes);
                    Assert.Null(
                        Record.Exception(() =>
                            Assert.True(
                                !EntityIdentity.TryVerify(trusted, certificate, out Credential holder, out _)
                                    || (holder.Name, holder.Generation) == (issued.Name, issued.Generation)
                            )
                        )
                    );
                },
                Inputs / 10
            );
        }
        finally
        {
            directory.Delete(recursive: true);
        }
    }

    private static int GetIntSetting(string variable, int defaultValue) =>
        Environment.GetEnvironmentVariable(variable) is { } text
            ? int.Parse(text, CultureInfo.InvariantCulture)
            : defaultValue;

    /// <summary>Mutates inputs that the parser has accepted. Those that it accepts again are mutated further.</summary>
    private void Fuzz<TMalformed>(IEnumerable<byte[]> seeds, Action<byte[]> parse, int? inputs = null)
        where TMalformed : Exception
    {
        bool IsAccepted(byte[] input)
        {
            long before = GC.GetAllocatedBytesForCurrentThread();
            Exception? failure = Record.Exception(() => parse(input));
            long allocated = GC.GetAllocatedBytesForCurrentThread() - before;
            if (failure is not (null or TMalformed) || allocated > AllocatedMax)
            {
                Assert.Fail(
                    $"seed {_seed}, input {Convert.ToHexString(input)}: {allocated} bytes allocated, {failure}"
                );
            }

            return failure is null;
        }

        List<byte[]> corpus = [.. seeds.Where(IsAccepted)];
        int seedCount = corpus.Count;
        Assert.True(seedCount >= 10, $"only {seedCount} valid seed inputs");
        for (int i = 0; i < (inputs ?? Inputs); i++)
        {
            byte[] input = Mutate(corpus[_random.Next(corpus.Count)], corpus[_random.Next(corpus.Count)]);
            if (IsAccepted(input) && input.Length < 4096)
            {
                corpus.Add(input);
                if (corpus.Count > seedCount + CorpusMax)
                {
                    corpus.RemoveAt(_random.Next(seedCount, corpus.Count));
                }
            }
        }
    }

    private byte[] Mutate(byte[] input, byte[] other)
    {
        int at = _random.Next(input.Length + 1);
        int end = Math.Min(input.Length, at + _random.Next(5));
        int from = _random.Next(other.Length + 1);
        return _random.Next(6) switch
        {
            0 => [.. input[..at], (byte)_random.Next(256), .. input[Math.Min(input.Length, at + 1)..]],
            1 => [.. input[..at], .. BitConverter.GetBytes(Number())[..(end - at)], .. input[end..]],
            2 => [.. input[..at], .. input[end..]],
            3 => [.. input[..at], .. other[from..Math.Min(other.Length, from + _random.Next(64))], .. input[at..]],
            // A count of one, followed by space for the item.
            4 => [.. input[..at], 1, .. input[Math.Min(input.Length, at + 1)..], .. new byte[_random.Next(64)]],
            _ => [.. input[..at], 0xff, 0xff, 0xff, 0xff, 0x07, .. input[end..]],
        };
    }

    private long Number() => _random.Next(2) == 0 ? _random.Next(40) : Numbers[_random.Next(Numbers.Length)];

    /// <summary>Creates a well-formed protobuf message with a random subset of its fields.</summary>
    private IMessage CreateRandomMessage(MessageDescriptor type, int depth)
    {
        IMessage message = type.Parser.ParseFrom([]);
        foreach (
            FieldDescriptor field in type
                .Fields.InDeclarationOrder()
                .Where(f => !f.IsMap && _random.Next(depth == 0 ? 8 : 2) == 0)
        )
        {
            object value = field.FieldType switch
            {
                FieldType.Message => CreateRandomMessage(field.MessageType, depth + 1),
                FieldType.String => "client.x"[.._random.Next(9)],
                FieldType.Bytes => ByteString.CopyFrom(new byte[_random.Next(3) * 16]),
                FieldType.Bool => true,
                FieldType.Double => (double)Number(),
                FieldType.Enum => Enum.ToObject(field.EnumType.ClrType, _random.Next(40)),
                FieldType.Int32 or FieldType.SInt32 => (int)Number(),
                FieldType.UInt32 or FieldType.Fixed32 => (uint)Number(),
                FieldType.Int64 or FieldType.SInt64 => Number(),
                _ => (ulong)Number(),
            };
            if (field.IsRepeated)
            {
                ((IList)field.Accessor.GetValue(message)).Add(value);
            }
            else
            {
                field.Accessor.SetValue(message, value);
            }
        }

        return message;
    }
}
