namespace Cairn.Crush.Mapping;

/// <summary>CRUSH's fixed-point logarithm: about 2^44 * log2(u + 1), and exactly the values Ceph's straw2 draws use.</summary>
/// <remarks>
/// The values differ from the rounded logarithm, and placement depends on each of them. 1 + k/128 gives the coarse part, and a table of 256
/// steps the fine part. Several steps are irregular, so they are listed here and not computed. They are tested against
/// <c>hash/crush-ln.txt</c>.
/// </remarks>
public static class CrushLn
{
    private const long One = 1L << 48;

    private static readonly long[] Negative = BuildNegativeTable();

    /// <summary>ln(u) - 2^48 for each 16-bit u. A straw2 draw divides this value, which is at most -2^32, by the weight.</summary>
    internal static ReadOnlySpan<long> NegativeTable => Negative;

    public static long Compute(uint u)
    {
        uint x = (u & 0xffff) + 1;
        int shift = (x & 0x18000) != 0 ? 0 : int.LeadingZeroCount((int)x) - 16;
        x <<= shift;
        uint k = x >> 8; // 128 to 256
        ulong reciprocal = ((1UL << 55) + k - 1) / k;
        int fine = (int)((x * reciprocal) >> 48) & 0xff;
        return ((15L - shift) << 44) + ((CoarseTable[(int)k - 128] + FineTable[fine]) >> 4);
    }

    private static long[] BuildNegativeTable()
    {
        var table = new long[0x10000];
        for (uint u = 0; u < table.Length; u++)
        {
            table[u] = Compute(u) - One;
        }

        return table;
    }

    // 2^48 * log2(k / 128) for k from 128 to 256. The last entry is 2^48 - 2^32.
    private static ReadOnlySpan<long> CoarseTable =>
    [
        0x000000000000, 0x02dfca16dde1, 0x05b9e5a170b4, 0x088e68ea899a, 0x0b5d69bac77e, 0x0e26fd5c8555, 0x10eb389fa29f, 0x13aa2fdd27f1,
        0x1663f6fac913, 0x1918a16e4633, 0x1bc84240adab, 0x1e72ec117fa5, 0x2118b119b4f3, 0x23b9a32eaa56, 0x2655d3c4f15c, 0x28ed53f307ee,
        0x2b803473f7ad, 0x2e0e85a9de04, 0x309857a05e07, 0x331dba0efce1, 0x359ebc5b69d9, 0x381b6d9bb29b, 0x3a93dc9864b2, 0x3d0817ce9cd4,
        0x3f782d7204d0, 0x41e42b6ec0c0, 0x444c1f6b4c2d, 0x46b016ca47c1, 0x49101eac381c, 0x4b6c43f1366a, 0x4dc4933a9337, 0x501918ec6c11,
        0x5269e12f346e, 0x54b6f7f1325a, 0x570068e7ef5a, 0x59463f919dee, 0x5b8887367433, 0x5dc74ae9fbec, 0x6002958c5871, 0x623a71cb82c8,
        0x646eea247c5c, 0x66a008e4788c, 0x68cdd829fd81, 0x6af861e5fc7d, 0x6d1fafdce20a, 0x6f43cba79e40, 0x7164beb4a56d, 0x73829248e961,
        0x759d4f80cba8, 0x77b4ff5108d9, 0x79c9aa879d53, 0x7bdb59cca388, 0x7dea15a32c1b, 0x7ff5e66a0ffe, 0x81fed45cbccb, 0x8404e793fb81,
        0x86082806b1d5, 0x88089d8a9e47, 0x8a064fd50f2a, 0x8c01467b94bb, 0x8df988f4ae80, 0x8fef1e987409, 0x91e20ea1393e, 0x93d2602c2e5f,
        0x95c01a39fbd6, 0x97ab43af59f9, 0x9993e355a4e5, 0x9b79ffdb6c8b, 0x9d5d9fd5010b, 0x9f3ec9bcfb80, 0xa11d83f4c355, 0xa2f9d4c51039,
        0xa4d3c25e68dc, 0xa6ab52d99e76, 0xa8808c384547, 0xaa5374652a1c, 0xac241134c4e9, 0xadf26865a8a1, 0xafbe7fa0f04d, 0xb1885c7aa982,
        0xb35004723c46, 0xb5157cf2d078, 0xb6d8cb53b0ca, 0xb899f4d8ab63, 0xba58feb2703a, 0xbc15edfeed32, 0xbdd0c7c9a817, 0xbf89910c1678,
        0xc1404eadf383, 0xc2f5058593d9, 0xc4a7ba58377c, 0xc65871da59dd, 0xc80730b00016, 0xc9b3fb6d0559, 0xcb5ed69565af, 0xcd07c69d8702,
        0xceaecfea8085, 0xd053f6d26089, 0xd1f73f9c70c0, 0xd398ae817906, 0xd53847ac00a6, 0xd6d60f388e41, 0xd8720935e643, 0xda0c39a54804,
        0xdba4a47aa996, 0xdd3b4d9cf24b, 0xded038e633f3, 0xe0636a23e2ee, 0xe1f4e5170d02, 0xe384ad748f0e, 0xe512c6e54998, 0xe69f35065448,
        0xe829fb693044, 0xe9b31d93f98e, 0xeb3a9f019750, 0xecc08321eb30, 0xee44cd59ffab, 0xefc781043579, 0xf148a170700a, 0xf2c831e44116,
        0xf446359b1353, 0xf5c2afc65447, 0xf73da38d9d4a, 0xf8b7140edbb1, 0xfa2f045e7832, 0xfba577877d7d, 0xfd1a708bbe11, 0xfe8df263f957,
        0xffff00000000,
    ];

    // About 2^48 * log2(1 + i / 32768).
    private static ReadOnlySpan<long> FineTable =>
    [
        0x00000000000, 0x002e2a60a00, 0x0070cb64ec5, 0x009ef50ce67, 0x00cd1e588fd, 0x00fb4747e9c, 0x01296fdaf5e, 0x01579811b58,
        0x0185bfec2a1, 0x01b3e76a552, 0x01e20e8c380, 0x02103551d43, 0x023e5bbb2b2, 0x026c81c83e4, 0x029aa7790f0, 0x02c8cccd9ed,
        0x02f6f1c5ef2, 0x03251662017, 0x03533aa1d71, 0x03815e8571a, 0x03af820cd26, 0x03dda537fae, 0x040bc806ec8, 0x0439ea79a8c,
        0x04680c90310, 0x04962e4a86c, 0x04c44fa8ab6, 0x04f270aaa06, 0x05209150672, 0x054eb19a013, 0x057cd1876fd, 0x05aaf118b4a,
        0x05d9104dd0f, 0x06072f26c64, 0x06354da3960, 0x06636bc441a, 0x06918988ca8, 0x06bfa6f1322, 0x06edc3fd79f, 0x071be0ada35,
        0x0749fd01afd, 0x077818f9a0c, 0x07a6349577a, 0x07d44fd535e, 0x08026ab8dce, 0x083085406e3, 0x085e9f6beb2, 0x088cb93b552,
        0x08bad2aeadc, 0x08e8ebc5f65, 0x09170481305, 0x09451ce05d3, 0x097334e37e5, 0x09a14c8a953, 0x09cf63d5a33, 0x09fd7ac4a9d,
        0x0a2b07f3458, 0x0a59a78ea6a, 0x0a87bd699fb, 0x0ab5d2e8970, 0x0ae3e80b8e3, 0x0b11fcd2869, 0x0b40113d818, 0x0b6e254c80a,
        0x0b9c38ff853, 0x0bca4c5690c, 0x0bf85f51a4a, 0x0c2671f0c26, 0x0c548433eb6, 0x0c82961b211, 0x0cb0a7a664d, 0x0cdeb8d5b82,
        0x0d0cc9a91c8, 0x0d3ada20933, 0x0d68ea3c1dd, 0x0d96f9fbbdb, 0x0dc5095f744, 0x0df31867430, 0x0e2127132b5, 0x0e4f35632ea,
        0x0e7d43574e6, 0x0eab50ef8c1, 0x0ed95e2be90, 0x0f076b0c66c, 0x0f35779106a, 0x0f6383b9ca2, 0x0f918f86b2a, 0x0fbf9af7c1a,
        0x0feda60cf88, 0x101bb0c658c, 0x1049bb23e3c, 0x1077c5259af, 0x10a5cecb7fc, 0x10d3d81593a, 0x1101e103d7f, 0x112fe9964e4,
        0x115df1ccf7e, 0x118bf9a7d64, 0x11ba0126ead, 0x11e8084a371, 0x12160f11bc6, 0x1244157d7c3, 0x12721b8d77f, 0x12a02141b10,
        0x12ce269a28e, 0x12fc2b96e0f, 0x132a3037daa, 0x1358347d177, 0x1386386698c, 0x13b43bf45ff, 0x13e23f266e9, 0x141041fcc5e,
        0x143e4477678, 0x146c469654b, 0x149a48598f0, 0x14c849c117c, 0x14f64accf08, 0x15244b7d1a9, 0x15524bd1976, 0x15804bca687,
        0x15ae4b678f2, 0x15dc4aa90ce, 0x160a498ee31, 0x16384819134, 0x166646479ec, 0x1694441a870, 0x16c24191cd7, 0x16df6ca19bd,
        0x171e3b6d7aa, 0x174c37d1e44, 0x177a33dab1c, 0x17a82f87e49, 0x17d62ad97e2, 0x180425cf7fe, 0x182b07f3458, 0x18601aa8c19,
        0x188e148c046, 0x18bc0e13b52, 0x18ea073fd52, 0x1918001065d, 0x1945f88568b, 0x1973f09edf2, 0x19a1e85ccaa, 0x19cfdfbf2c8,
        0x19fdd6c6063, 0x1a2bcd71593, 0x1a59c3c126e, 0x1a87b9b570b, 0x1ab5af4e380, 0x1ae3a48b7e5, 0x1b11996d450, 0x1b3f8df38d9,
        0x1b6d821e595, 0x1b9b75eda9b, 0x1bc96961803, 0x1bf75c79de3, 0x1c254f36c51, 0x1c534198365, 0x1c81339e336, 0x1caf2548bd9,
        0x1cdd1697d67, 0x1d0b078b7f5, 0x1d38f823b9a, 0x1d66e86086d, 0x1d94d841e86, 0x1dc2c7c7df9, 0x1df0b6f26df, 0x1e1ea5c194e,
        0x1e4c943555d, 0x1e7a824db23, 0x1ea8700aab5, 0x1ed65d6c42b, 0x1f044a7279d, 0x1f32371d51f, 0x1f60236ccca, 0x1f8e0f60eb3,
        0x1fbbfaf9af3, 0x1fe9e63719e, 0x2017d1192cc, 0x2045bb9fe94, 0x2073a5cb50d, 0x209c06e6212, 0x20cf791026a, 0x20fd622997c,
        0x212b07f3458, 0x2159334a8d8, 0x21871b52150, 0x21b502fe517, 0x21d6a73a78f, 0x2210d144eee, 0x223eb7df52c, 0x226c9e1e713,
        0x229a84024bb, 0x22c23679b4e, 0x22f64eb83a8, 0x2324338a51b, 0x235218012a9, 0x237ffc1cc69, 0x23a2c3b0ea4, 0x23d13ee805b,
        0x24035e9221f, 0x243788faf25, 0x24656b4e735, 0x247ed646bfe, 0x24c12ee3d98, 0x24ef1025c1a, 0x251cf10c799, 0x25492644d65,
        0x2578b1c85ee, 0x25a6919d8f0, 0x25d13ee805b, 0x26025036716, 0x26296453882, 0x265e0d62b53, 0x268beb701f3, 0x26b9c92265e,
        0x26d32f798a9, 0x271583758eb, 0x2743601673b, 0x27713c5c3b0, 0x279f1846e5f, 0x27ccf3d6761, 0x27e6580aecb, 0x2828a9e44b3,
        0x28568462932, 0x287bdbf5255, 0x28b2384de4a, 0x28d13ee805b, 0x29035e9221f, 0x29296453883, 0x29699bdfb61, 0x29902a37aab,
        0x29c54b864ca, 0x29deabd1084, 0x2a20f9c0bb5, 0x2a4c7605d61, 0x2a7bdbf5255, 0x2a96056dafc, 0x2ac3daf14ef, 0x2af1b019eca,
        0x2b296453885, 0x2b5d022d80f, 0x2b8fa471cb5, 0x2ba9012e715, 0x2bd6d4901ce, 0x2c04a796cfa, 0x2c327a428ab, 0x2c61a5e8f4e,
        0x2c8e1e891fb, 0x2cbbf023fc5, 0x2ce9c163e6e, 0x2d179248e1b, 0x2d4562d2ece, 0x2d73330209e, 0x2da102d63bf, 0x2dced24f81f,
    ];
}
