import module java.base;

/** The records: orders in JSON, keyed by their customers. Key and value follow from an order's number, so a consumer can check them. */
final class Orders {
    private static final int BYTES = 1_000, DIGITS = 10, CUSTOMERS = 10_000;
    private static final String HEAD = "{\"order\":\"";
    private static final int BODY = HEAD.length() + DIGITS;
    private static final byte[][] KEYS = each(Orders::customer), VALUES = each(Orders::text);

    static byte[] key(int order) {
        return KEYS[customerOf(order)];
    }

    static byte[] value(int order) {
        byte[] value = VALUES[customerOf(order)].clone();
        for (int at = BODY - 1, rest = order; rest > 0; at--, rest /= 10) {
            value[at] = (byte) ('0' + rest % 10);
        }
        return value;
    }

    /** Fails unless the record is as it was sent. */
    static int numberOf(byte[] key, byte[] value) {
        int order = Integer.parseInt(new String(value, HEAD.length(), DIGITS, StandardCharsets.US_ASCII));
        if (!Arrays.equals(key, key(order)) || !Arrays.equals(value, BODY, value.length, VALUES[customerOf(order)], BODY, BYTES)) {
            throw new IllegalStateException("record " + order + " has changed");
        }
        return order;
    }

    private static int customerOf(int order) {
        return new SplittableRandom(order).nextInt(CUSTOMERS);
    }

    private static byte[][] each(IntFunction<String> text) {
        return IntStream.range(0, CUSTOMERS).mapToObj(it -> text.apply(it).getBytes(StandardCharsets.US_ASCII)).toArray(byte[][]::new);
    }

    private static String customer(int number) {
        return "customer-" + number;
    }

    private static String text(int customer) {
        var random = new SplittableRandom(customer);
        var items = new StringJoiner(",");
        while (items.length() < BYTES - 200) {
            items.add("{\"sku\":\"" + Long.toHexString(random.nextLong()) + "\",\"cents\":" + random.nextInt(100_000) + "}");
        }
        String text = HEAD + "0".repeat(DIGITS) + "\",\"customer\":\"" + customer(customer) + "\",\"items\":[" + items + "],\"note\":\"";
        return text + "x".repeat(BYTES - 2 - text.length()) + "\"}";
    }
}
