settings:
  super.users: User:admin
topics:
  - name: orders
    partitions: 3
    config: {retention.ms: 3600000}
    records:
      - {partition: 0, key: order-1, value: '{"total": 12}'}
users:
  admin: admin-secret
  shop: shop-secret
acls:
  - shop:read,write:topic:orders
  - shop:write:transactional-id:shop-*
